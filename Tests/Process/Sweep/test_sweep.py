"""The runs that CI always makes, beside its sample."""

import re

import pytest
from kit.contest import tally

from .runs import RIGHT, WRONG, Runs


@pytest.mark.parametrize("story", ["restart", "takeover", "defrag"])
def test_a_failed_look_at_the_store_loses_nothing(story):
    with Runs(story) as runs:
        looks = [place for place in runs.find_places()
                 if re.fullmatch(r"f?access(at)?|l?stat|fstatat|statx", place.call) and place.path.endswith("/store.lmdb")]
        counts = tally(lambda case: runs.judge(*case), [(mode, look) for look in looks for mode in ("once", "same")], jobs=2)
    assert counts[RIGHT] and not counts[WRONG]


@pytest.mark.parametrize("story", ["first-start", "restart", "takeover", "snapshot-restore", "backup"])
def test_a_file_system_without_hard_links_or_exclusive_renames(story):
    with Runs(story, is_limited=True) as runs:
        assert runs.find_places()


def test_a_forced_start_can_be_repeated_if_only_its_store_was_written():
    with Runs("forced-start") as runs:
        writes = [place for place in runs.find_places() if "write" in place.call and place.path.endswith(".wal")]
        counts = tally(lambda place: runs.judge("lasting", place), writes, jobs=2)
    assert counts[RIGHT] and not counts[WRONG]


def test_a_snapshot_is_not_installed_after_a_failed_sync_of_a_slice():
    with Runs("install", depth=3) as runs:
        first = next(place for place in runs.find_places() if place.call == "fdatasync" and place.path.endswith("/store.lmdb.tmp"))
        verdict, text = runs.judge("once", first)
    assert verdict != WRONG, text


@pytest.mark.parametrize("story", ["save", "offline-save", "export", "defrag", "snapshot-restore"])
def test_no_tool_reports_success_after_a_failed_sync(story):
    with Runs(story, depth=2) as runs:
        syncs = [place for place in runs.find_places() if place.call in ("fsync", "fdatasync")]
        counts = tally(lambda place: runs.judge("once", place, must_report=True), syncs, jobs=1)
    assert counts[RIGHT] and not counts[WRONG]
