"""Runs a story many times, each with another fault."""

import contextlib
import copy
import pathlib
import queue
import shutil
import tempfile
import traceback

from . import places
from .stage import INJECTED, copy_tree
from .stories import STORIES

RIGHT, NOT_REACHED, WRONG = VERDICTS = ("right", "not reached", "wrong")


class Wrong(Exception):
    """Its text says what has happened, and where the logs are."""


class Runs(contextlib.ExitStack):
    """Runs at the same time each prepare the story for themselves, because a directory holds its members' ports."""

    def __init__(self, name, depth=places.DEPTH, is_limited=False):
        super().__init__()
        self.name, self.depth, self.is_limited = name, depth, is_limited
        self.idle = queue.SimpleQueue()

    def find_places(self):
        """Runs the story without a fault."""
        story = STORIES[self.name]
        return [place for place in places.parse(self._run("list", None), story.program) if story.can_fail(place)]

    def judge(self, mode, place, must_report=False):
        """Returns a verdict and a text. Timing decides whether a run reaches some places.

        With `must_report`, it is also wrong if the program does not mention the error."""
        try:
            return RIGHT if self._run(mode, place, must_report) else NOT_REACHED, ""
        except Wrong as error:
            return WRONG, (f"WRONG: {self.name}, {mode}: {place}\n{error}\n"
                           f"  repeat: scripts/test sweep --full {self.name} --modes {mode} --depth {self.depth} --match {place.id}\n")

    def _prepare(self):
        story = STORIES[self.name](self.is_limited)
        self.push(story.cluster)
        with _reporting(story):
            story.prepare()
        copy_tree(story.files, story.folder / "prepared")
        return story, story.keys

    def _run(self, mode, place, must_report=False):
        try:
            story, keys = self.idle.get_nowait()
        except queue.Empty:
            story, keys = self._prepare()
        try:
            copy_tree(story.folder / "prepared", story.files)
            story.keys = copy.deepcopy(keys)
            for log in story.folder.glob("*.log"):
                log.unlink()
            with _reporting(story):
                with story.fault(mode, place, self.depth):
                    story.act()
                    if must_report and story.has_fault:
                        assert INJECTED.search(story.member.log_text()), "the error is not reported"
                story.verify()
            return story.calls.read_text()
        finally:
            self.idle.put((story, keys))


@contextlib.contextmanager
def _reporting(story):
    try:
        try:
            yield
        finally:
            story.kill_all()
    except Exception as error:
        kept = pathlib.Path(tempfile.mkdtemp(prefix="apus-sweep-"))
        for log in story.folder.glob("*.log"):
            shutil.copy(log, kept)
        (kept / "traceback").write_text(traceback.format_exc())
        steps = [frame.name for frame in traceback.extract_tb(error.__traceback__) if frame.name in dir(story)]
        lines = [line[:700] for line in story.member.log_text().splitlines() if not line.startswith(('{"level":"info"', " "))]
        summary = f"{' > '.join(steps)}: {type(error).__name__}: {error}".splitlines()[0]
        raise Wrong("\n".join([f"  {summary}", *(f"  | {line}" for line in lines[-4:]), f"  logs: {kept}"])) from error
