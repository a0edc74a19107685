"""CI's sample of the sweep begins each story with this run. As a test, it can be tried with a slip.

The file's name keeps pytest from collecting it unasked, which would repeat that work."""

import pytest
from Sweep.runs import Runs
from Sweep.stories import STORIES


@pytest.mark.parametrize("story", STORIES)
def test_a_story_syncs_what_it_relies_on(story: str) -> None:
    with Runs(story, depth=1) as runs:
        assert runs.find_places()
