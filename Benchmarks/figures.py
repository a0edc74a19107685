"""What all measurements share."""

import re
from typing import Any

from kit import RELEASES

# Results by name, in the form in which they are stored as JSON.
Figures = dict[str, Any]
# The kind of etcd to compare with: the newest of those in APUS_ETCD, or else the one from PyPI.
NEWEST_ETCD = max(RELEASES, key=lambda name: [int(number) for number in re.findall(r"\d+", name)], default="etcd35")


def number_in(text: str, pattern: str) -> int:
    """The number in the first group of the pattern, which must occur in the text."""
    found = re.search(pattern, text, re.MULTILINE)
    assert found, f"no {pattern!r} in:\n{text}"
    return int(found[1])
