"""A plugin of pytest that appends to APUS_SURVEY what each passing test has reached, and skips the tests that are there."""

import json
import os
import pathlib
import time
from collections.abc import Generator

import pytest

from .switch import FOLDER, NONE, Switch

SURVEY = pathlib.Path(os.environ["APUS_SURVEY"])
NAMES = json.loads((FOLDER / "names.json").read_text())
switch, outcomes = Switch(), set[str]()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    known = {json.loads(line)["test"] for line in SURVEY.read_text().splitlines()}
    items[:] = [item for item in items if item.nodeid not in known]


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    outcomes.add(report.outcome)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    switch.set(NONE)
    outcomes.clear()
    began = time.monotonic()
    result = yield
    reached = [NAMES[number] for number in switch.reached()] if outcomes == {"passed"} else []
    with SURVEY.open("a") as file:
        print(json.dumps({"test": item.nodeid, "seconds": time.monotonic() - began, "reached": reached}), file=file)
    return result
