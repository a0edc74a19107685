"""A few short places. `scripts/test places --full --list --seeds N` describes one."""

import pytest

from .comparison import NOT_JUDGED, PASSED, compare
from .place import draw


@pytest.mark.parametrize(("seed", "is_plain"), [(31, True), (59, True), (79, True), (656, True), (79, False)])
def test_no_client_pays(seed, is_plain):
    verdict, text = compare(f"seed {seed}", draw(seed, is_plain), rounds=5)
    if verdict == NOT_JUDGED:
        pytest.skip(text)
    assert verdict == PASSED, text
