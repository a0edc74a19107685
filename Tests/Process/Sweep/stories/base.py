"""What all stories share."""

import shutil

from kit import PROGRAMS

from ..stage import Stage


class Story(Stage):
    """`prepare` runs once. Each run gets a copy of its files, calls `act` with a fault, and then `verify` without.

    Settings are environment variables, because etcd ignores those that it does not know."""

    size = 1
    program = PROGRAMS["apus"]

    def __init__(self, is_limited=False):
        super().__init__(self.size, is_limited)
        self.snapshot, self.backup_url = self.files / "saved.db", f"file://{self.files}/backup"
        self.restore_flags = [f"--data-dir={self.member.data}", f"--name={self.member.name}",
                              f"--initial-cluster={self.cluster.initial_cluster}",
                              f"--initial-advertise-peer-urls={self.member.peer_url}"]

    @staticmethod
    def can_fail(place):
        return True

    def prepare(self):
        self.restore()
        self.live()
        self.live(is_killed=True)

    def act(self):
        self.live()

    def verify(self):
        self.start()
        self.request(self.keys.put, self.member, b"afterwards", 9)

    def live(self, kind="apus", logs=(), is_killed=False):
        self.start(kind)
        for text in logs:
            self.wait_log(text)
        self.write()
        self.check()
        self.member.kill() if is_killed else self.stop()

    def save_snapshot(self, kind="apus"):
        """Leaves only a snapshot."""
        self.start(kind)
        self.write()
        self.cluster.ctl("--dial-timeout=60s", "snapshot", "save", self.snapshot, check=True)
        self.member.kill()
        shutil.rmtree(self.member.data)

    def restore(self):
        """Makes a directory whose WAL lacks the first writes, so that a lost store cannot be rebuilt unnoticed."""
        self.save_snapshot()
        self.apusutl("snapshot", "restore", self.snapshot, *self.restore_flags)
