"""The check of durability finds a missing or failed sync in the trace of a real run."""

import re

import pytest

from . import durability
from .runs import Runs


@pytest.mark.parametrize("story, path, replacement, finding", [
    ("restart", r"/store\.lmdb", None, "the next commit begins"),
    ("restart", r"\.packed", None, "the store commits"),
    ("first-start", r"/data", None, "a write is acknowledged"),
    ("backup", r"/\.incomplete/\w+", None, "gets the name"),
    ("defrag", r"/store", None, "the program reports success"),
    ("save", r"\.part", "failed-sync", "gets the name"),
])
def test_a_sync_that_is_taken_out_of_a_run(story, path, replacement, finding, monkeypatch):
    traces, violations = [], durability.violations
    monkeypatch.setattr(durability, "violations", lambda trace: traces.append(trace) or violations(trace))
    with Runs(story, depth=1) as runs:
        runs.find_places()
    syncs = re.compile(rf"^(\d+)\tsync\t(\S*{path})\t\n", re.MULTILINE)
    spoilt = syncs.sub(rf"\1\t{replacement}\t\2\t\n" if replacement else "", traces[0])
    assert any(finding in each for each in violations(spoilt))


@pytest.mark.parametrize("calls, is_late", [(["sync\t/store", "delete\t/other"], False), (["delete\t/other", "sync\t/store"], True)])
def test_the_sync_of_a_later_step_does_not_count_for_a_mark(calls, is_late):
    assert bool(durability.late_syncs("".join(f"1\t{call}\t\n" for call in ["create\t/store/diverged", *calls]))) == is_late


@pytest.mark.parametrize("offset, is_lost", [(0, False), (100, True)])
def test_only_writing_the_same_bytes_again_makes_up_for_a_failed_sync(offset, is_lost):
    calls = [("write", 0), ("failed-sync", ""), ("write", offset), ("sync", ""), ("done", "")]
    assert bool(durability.violations("".join(f"1\t{event}\t/file\t{detail}\n" for event, detail in calls))) == is_lost


@pytest.mark.parametrize("again, is_lost", [([], True), ([("link", "/second/file", "/file")], True),
                                            ([("link", "/second/file", "/file"), ("sync", "/second", "")], False)])
def test_only_a_synced_link_makes_up_for_one_whose_sync_has_failed(again, is_lost):
    calls = [("link", "/first/file", "/file"), ("failed-sync", "/first", ""), *again, ("delete", "/file", "")]
    assert bool(durability.violations("".join("\t".join(("1", *call)) + "\n" for call in calls))) == is_lost
