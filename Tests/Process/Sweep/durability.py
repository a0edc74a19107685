"""Checks the file calls of a run against what a power cut could undo (fsync(2)).

A line of the trace has a thread, an event, a path and a detail. kit/shims/failing_calls.c writes those of the file calls,
and the story adds what the program has reported."""

import dataclasses
import mmap
import posixpath
import re

ACKNOWLEDGED, DONE, ENDED = "acknowledged", "done", "ended"
STORE = re.compile(r"/store\.lmdb$")
WAL = re.compile(r"\.wal$")
# A restore may delete what it is building at any time.
UNFINISHED = re.compile(r"/restore\.tmp\b")

# Patterns of the rule and of the unsynced path, and why that is safe.
EXCEPTIONS = [
    ("", r"/store\.lock$|-lock$", "Locks and LMDB's table of readers end with their process."),
    ("", r"/apus-replay-\w+", "A replay begins again after a crash. Its result is synced after it has left this folder."),
    ("", r"/repairs\.json(\.tmp)?$", "A power cut that loses it only allows a few more attempts to repair."),
    ("commit", r"/store\.lmdb\.tmp$", "The copy of a defragmentation is not in use before it is synced and renamed."),
    ("link content", r"/wal/[^/]+\.wal$", "The store links a segment that is still written, and refers only to its synced part."),
    ("done name", r"/wal/\d+\.tmp$", "The spare segment is empty, and the next start makes another."),
]


@dataclasses.dataclass(frozen=True)
class Change:
    thread: str
    event: str


def is_within(path: str, folder: str) -> bool:
    return path == folder or path.startswith(folder.rstrip("/") + "/")


class Disk:
    """What is not durable yet: the contents of files, and names."""

    def __init__(self) -> None:
        self.contents: dict[str, Change] = {}
        self.names: dict[str, Change] = {}
        # The offsets of the writes since a file's last sync, and of those that a failed sync has lost.
        self.unsynced: dict[str, set[int]] = {}
        self.lost: dict[str, set[int]] = {}
        self.last_segment = ""
        self.violations: list[str] = []

    def follow(self, thread: str, event: str, path: str, detail: str) -> None:
        change = Change(thread, event)
        if event == "create":
            self.names[path] = change
        elif event == "write":
            self._write(path, change, int(detail))
        elif event == "sync":
            # After a failure, the kernel has marked the pages as clean, so only a new write makes a sync count.
            if self.contents.get(path, change).event != "failed-sync":
                self.contents.pop(path, None)
            self.unsynced.pop(path, None)
            self.names = {name: each for name, each in self.names.items() if posixpath.dirname(name) != path}
        elif event == "failed-sync":
            if path in self.contents:
                self.contents[path] = change
                self.lost.setdefault(path, set()).update(self.unsynced.pop(path, ()))
        elif event in ("rename", "link"):
            self._give_name(detail, path, change)
        elif event == "delete":
            if path not in self.names and not UNFINISHED.search(path):
                self._demand("deletion", f"{path} is deleted", {}, self._given_by(thread))
            self._forget(path)
        else:
            self._report(event)

    def _write(self, path: str, change: Change, offset: int) -> None:
        if STORE.search(path):
            if self.contents.get(path, change).event == "commit" and offset >= 2 * mmap.PAGESIZE:
                self._demand("commit", "the next commit begins", {path: change}, {})
            # A commit ends with one of LMDB's two meta pages. A write from offset 0 only repeats both.
            if 0 < offset < 2 * mmap.PAGESIZE:
                folder = posixpath.dirname(path)
                contents, names = ({name: each for name, each in changes.items() if each.thread == change.thread and is_within(name, folder)}
                                   for changes in (self.contents, self.names))
                self._demand("commit", "the store commits", contents, names)
                change = Change(change.thread, "commit")
        elif WAL.search(path):
            self.last_segment = path
        self.unsynced.setdefault(path, set()).add(offset)
        # A write behind the lost bytes does not bring them back. LMDB abandons the pages of a failed commit.
        if self.lost.get(path) and offset > min(self.lost[path]) and not STORE.search(path):
            change = Change(change.thread, "failed-sync")
        else:
            self.lost.pop(path, None)
        self.contents[path] = change

    def _give_name(self, source: str, path: str, change: Change) -> None:
        contents, names = ({name: each for name, each in changes.items() if is_within(name, source)} for changes in (self.contents, self.names))
        names.pop(source, None)
        self._demand(change.event, f"{source} gets the name {path}", contents, names)
        self._forget(path)
        if change.event == "rename":
            self._forget(source)
            for changes, moved in ((self.contents, contents), (self.names, names)):
                changes.update({path + name[len(source):]: each for name, each in moved.items()})
        self.names[path] = change

    def _report(self, event: str) -> None:
        if event == ACKNOWLEDGED:
            # System/Storage/test_sync_order.py checks that each write is in the synced part of the WAL.
            lost = {path: each for path, each in self.contents.items() if WAL.search(path) and each.event == "failed-sync"}
            names = {name: each for name, each in self.names.items() if is_within(self.last_segment, name)}
            self._demand(event, "a write is acknowledged", lost, names)
            return
        if event == DONE:
            self._demand(event, "the program reports success", self.contents, self.names)
        self.contents, self.names, self.unsynced, self.lost = {}, {}, {}, {}

    def _given_by(self, thread: str) -> dict[str, Change]:
        """Another thread may be about to sync its own names."""
        return {name: each for name, each in self.names.items() if each.thread == thread and each.event != "create"}

    def _forget(self, path: str) -> None:
        self.unsynced.pop(path, None)
        self.lost.pop(path, None)
        self.contents, self.names = ({name: each for name, each in changes.items() if not is_within(name, path)}
                                     for changes in (self.contents, self.names))

    def _demand(self, rule: str, occasion: str, contents: dict[str, Change], names: dict[str, Change]) -> None:
        for kind, paths in (("content", contents), ("name", names)):
            for path in paths:
                if not any(re.search(rules, f"{rule} {kind}") and re.search(pattern, path) for rules, pattern, _ in EXCEPTIONS):
                    self.violations.append(f"{occasion}, but the {kind} of {path} is not synced")


def violations(trace: str) -> list[str]:
    disk = Disk()
    for line in trace.splitlines():
        thread, event, path, detail = line.split("\t")
        if not path.endswith(" (deleted)"):
            disk.follow(thread, event, normal(path), normal(detail) if event in ("rename", "link") else detail)
    return list(dict.fromkeys(disk.violations))


def normal(path: str) -> str:
    return posixpath.normpath("/" + path.lstrip("/"))
