"""Judges a store by what the writer and the watcher of clients.py have recorded."""

import json

from kit import until

BUMP = 1_000_000_000


class Ledger:
    def __init__(self, file):
        self.file = file
        # The revisions that a restore has given up, and the newest one that a runbook has compacted.
        self.discarded, self.compacted = [], 0
        self.checked = 0

    def lines(self, kind):
        complete = self.file.read_text().split("\n")[:-1]
        return [tuple(fields) for found, *fields in map(json.loads, complete) if found == kind]

    def restored(self, revision):
        assert revision >= self.checked, "the restore lacks writes that all members and the backup had"
        self.discarded.append(range(revision + 1, revision + BUMP + 1))
        self.compacted = revision + BUMP

    def wait_beyond(self, revision):
        """Returns the revision of a later write that the watcher has passed."""
        written = until(lambda: next((at for _, at in self.lines("put") if at > revision), None), 60, "write")
        until(lambda: any(at >= written for _, at in self.lines("event")), 60, "event")
        return written

    def check(self, stored, revision):
        """`stored` has each key with the revision of its write, as of `revision`."""
        def kept(pairs):
            return {(key, at) for key, at in pairs if at <= revision and not any(at in span for span in self.discarded)}

        events, skipped = self.lines("event"), self.lines("compacted")
        assert not kept(self.lines("put") + events) - stored, "writes are lost"
        assert stored == kept(stored), "discarded writes are back"
        assert [at for _, at in events] == sorted({at for _, at in events}), "events are repeated or out of order"
        assert all(end <= self.compacted for _, end in skipped), "history was compacted that no runbook gave up"
        assert all(any(start <= at < end for start, end in skipped) for _, at in stored - set(events)), "events are missing"
        self.checked = revision
