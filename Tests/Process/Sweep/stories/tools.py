"""Stories of apusutl."""

import shutil

from kit import APUSUTL, backups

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
