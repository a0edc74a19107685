"""What all measurements share."""

import re
from typing import Any

# Results by name, in the form in which they are stored as JSON.
Figures = dict[str, Any]


def number_in(text: str, pattern: str) -> int:
    """The number in the first group of the pattern, which must occur in the text."""
    found = re.search(pattern, text, re.MULTILINE)
    assert found, f"no {pattern!r} in:\n{text}"
    return int(found[1])
