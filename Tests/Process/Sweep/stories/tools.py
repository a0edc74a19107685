"""Stories of apusutl and apusctl."""

import shutil

from kit import APUSCTL, APUSUTL, backups

from .base import Story


class Defrag(Story):
    program = APUSUTL

    def act(self):
        before = self.member.store_tree.stat().st_ino
        self.apusutl("defrag", f"--data-dir={self.member.data}")
        assert self.has_fault or self.member.store_tree.stat().st_ino != before, "the store was not rewritten"


class Export(Story):
    program = APUSUTL

    def act(self):
        self.has_succeeded = self.apusutl("export", f"--data-dir={self.member.data}", f"--output-dir={self.files}/exported")

    def verify(self):
        self.start()
        if self.has_succeeded:
            self.member.kill()
            shutil.rmtree(self.member.data)
            (self.files / "exported").rename(self.member.data)
            self.start("etcd35")


class OfflineSave(Story):
    """It replaces an older snapshot, which must stay whole if the new one fails."""

    program = APUSUTL

    def prepare(self):
        super().prepare()
        self.save()
        self.older = self.snapshot.read_bytes()
        self.live()

    def save(self):
        return self.apusutl("snapshot", "save", self.snapshot, f"--data-dir={self.member.data}")

    def act(self):
        self.has_succeeded = self.save()

    def verify(self):
        if self.has_succeeded or self.snapshot.read_bytes() != self.older:
            shutil.rmtree(self.member.data)
            self.apusutl("snapshot", "restore", self.snapshot, *self.restore_flags)
        super().verify()


class Save(OfflineSave):
    program = APUSCTL

    @staticmethod
    def can_fail(place):
        """Swift's libdispatch waits until it gets a thread."""
        return "_dispatch_" not in place.description

    def save(self):
        with self.without_fault():
            self.start()
        has_succeeded = self.tool(APUSCTL, "snapshot", "save", self.snapshot, f"--endpoints={self.member.endpoint}")
        self.member.kill()
        return has_succeeded


class SnapshotRestore(Story):
    program = APUSUTL

    def prepare(self):
        self.save_snapshot()
        self.command = ["snapshot", "restore", self.snapshot, *self.restore_flags]

    def act(self):
        self.has_succeeded = self.apusutl(*self.command)

    def verify(self):
        if not self.has_succeeded:
            # It refuses if the first attempt has failed only after its work was done.
            self.apusutl(*self.command, may_fail=True)
        super().verify()


class BackupRestore(SnapshotRestore):
    def prepare(self):
        self.restore()
        self.member.flags = [f"--backup-to={self.backup_url}"]
        self.start()
        self.wait_log("archived a full snapshot")
        self.write()
        backups.wait_archived(self.member, self.backup_url)
        self.stop()
        self.member.flags = []
        shutil.rmtree(self.member.data)
        self.command = ["backup", "restore", self.backup_url, *self.restore_flags]
