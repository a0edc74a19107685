"""Checks the file calls of a run against what a power cut could undo (fsync(2)).

A line of the trace has a thread, an event, a path and a detail. kit/shims/failing_calls.c writes those of the file calls,
and the story adds what the program has reported."""

import dataclasses
import mmap
import posixpath
import re
from collections.abc import Iterator

ACKNOWLEDGED, DONE, ENDED = "acknowledged", "done", "ended"
STORE = re.compile(r"/store\.lmdb$")
WAL = re.compile(r"\.wal$")
# An update appends pages to the export for etcd, and then overwrites its two meta pages.
EXPORT, EXPORT_METAS = re.compile(r"(?<!restore\.tmp)/member/snap/db$"), (0, 4096)
# LMDB rewrites the meta pages of a copy, which does not bring back the other pages of a failed sync.
COPY = re.compile(r"/store\.lmdb\.tmp$")
# A restore may delete what it is building at any time.
UNFINISHED = re.compile(r"/restore\.tmp\b")

# Patterns of the rule and of the unsynced path, and why that is safe.
EXCEPTIONS = [
    ("", r"/store\.lock$|-lock$", "Locks and LMDB's table of readers end with their process."),
    ("", r"/apus-replay-\w+", "A replay begins again after a crash. Its result is synced after it has left this folder."),
    ("", r"/repairs\.json(\.tmp)?$", "A power cut that loses it only allows a few more attempts to repair."),
    ("deletion name", r"/contents\.json$", "A copy that has lost this description is never deleted as redundant."),
    ("commit", r"/store\.lmdb\.tmp$", "The copy of a defragmentation is not in use before it is synced and renamed."),
    ("link content", r"/wal/[^/]+\.wal$", "The store links a segment that is still written, and refers only to its synced part."),
    ("done name", r"/wal/\d+\.tmp$", "The spare segment is empty, and the next start makes another."),
]

# The next step relies on these calls, so a sync that some later step makes would come too late.
# An event, a pattern of its path, and what the thread syncs before it makes another kind of call.
URGENT = [
    ("rename", r"", "folder"),
    ("rename", r"/store/damaged[^/]*/|\.obsolete|/member\.[^/]+$", "source folder"),
    ("link", r"/store/", "folder"),
    ("link", r"/store/values-", "file"),
    ("create", r"/diverged$", "folder"),
    ("delete", r"/(diverged|joining|etcd-db\.json|snap/db)$", "folder"),
    ("write", r"\.segment$", "file"),
]
# Nothing relies on these at once.
SCRATCH = r"/repairs\.json$|/apus-replay-|/restore\.tmp\b"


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
        # The newest link to each file.
        self.links: dict[str, str] = {}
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
        elif EXPORT.search(path) and offset in EXPORT_METAS and path in self.contents:
            self._demand("export", "a meta page of the export is written", {path: change}, {})
        self.unsynced.setdefault(path, set()).add(offset)
        # A write behind the lost bytes does not bring them back. LMDB abandons the pages of a failed commit.
        if self.lost.get(path) and (offset > min(self.lost[path]) or COPY.search(path)) and not STORE.search(path):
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
        else:
            # After a failure, another attempt links the file into a new folder, and no longer relies on the first link.
            self.names.pop(self.links.get(source, ""), None)
            self.links[source] = path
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
    for call in calls(trace):
        disk.follow(*call)
    return list(dict.fromkeys(disk.violations))


def late_syncs(trace: str) -> list[str]:
    """Only for a run without a fault, because a thread that has failed cleans up instead."""
    owed: dict[str, dict[str, tuple[str, str]]] = {}
    found = []
    for thread, event, path, detail in calls(trace):
        due = owed.setdefault(thread, {})
        if event == "sync":
            due.pop(path, None)
            continue
        for unsynced, (cause, subject) in list(due.items()):
            if cause != event:
                found.append(f"the {cause} of {subject} is followed by the {event} of {path}, but {unsynced} is not synced")
                del due[unsynced]
        targets = {"file": path, "folder": posixpath.dirname(path), "source folder": posixpath.dirname(detail)}
        if not re.search(SCRATCH, path):
            due.update({targets[what]: (event, path) for cause, pattern, what in URGENT if cause == event and re.search(pattern, path)})
    return found


def calls(trace: str) -> Iterator[tuple[str, str, str, str]]:
    for line in trace.splitlines():
        thread, event, path, detail = line.split("\t")
        if not path.endswith(" (deleted)"):
            yield thread, event, normal(path), normal(detail) if event in ("rename", "link") else detail


def normal(path: str) -> str:
    return posixpath.normpath("/" + path.lstrip("/"))
