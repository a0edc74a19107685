"""A few short places. `scripts/places --list --seeds N` describes one."""

import pytest

from .comparison import PASSED, compare
from .place import draw


@pytest.mark.parametrize("seed", [31, 59, 79, 656])
def test_no_client_pays(seed):
    verdict, text = compare(f"seed {seed}", draw(seed), rounds=5)
    assert verdict == PASSED, text
