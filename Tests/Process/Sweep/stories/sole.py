"""Stories of a sole member, which has no peer to make up for a loss."""

import shutil
import time

from kit import backups, swaps

from ..keys import call
from ..stage import copy_tree
from .base import Story

FORCED = ["--force-new-cluster", f"--force-new-cluster-bump-amount={10**9}"]
TOOK_OVER = "took over a data directory of etcd"


class FirstStart(Story):
    def prepare(self):
        assert not self.member.data.exists()


class Restart(Story):
    def act(self):
        self.start()
        self.write()
        self.compact()
        self.request(call, self.member, "maintenance/defragment")
        if not self.has_fault:
            self.wait_log("finished defragmenting")
        self.check()
        self.write()
        self.check()
        self.stop()


class SeparateWAL(Story):
    def restore(self):
        self.restore_flags.append(f"--wal-dir={self.files}/wal")
        super().restore()
        self.member.flags = self.restore_flags[-1:]

    def verify(self):
        super().verify()
        assert any(self.files.glob("wal/*.wal")) and not any(self.member.data.rglob("wal/*.wal"))


class Takeover(Story):
    def prepare(self):
        self.save_snapshot("etcd35")
        self.cluster.ctl("snapshot", "restore", self.snapshot, *self.restore_flags, check=True)
        self.live("etcd35")  # Its clean stop puts writes beyond the restored ones into the database.
        # A periodic commit of etcd 3.5.1 can save the index of an entry without its effect, and a kill then loses that
        # entry (etcd-io/etcd#13766). Without such commits, the last writes are always in the WAL alone.
        self.member.flags = ["--backend-batch-interval=1h"]
        self.live("etcd35", is_killed=True)
        self.member.flags = []

    def act(self):
        self.live(logs=[TOOK_OVER])


class Compatible(Story):
    def prepare(self):
        self.member.environment["ETCD_COMPATIBLE_WITH"] = "3.5"
        self.restore()
        self.start()
        swaps.wait_until_open(self.member, "3.5")
        self.write()
        self.stop()


class WayBack(Compatible):
    def act(self):
        self.live(logs=["updated etcd's database"])

    def verify(self):
        """Either program may be the next to start."""
        copy_tree(self.member.data, self.files / "copy")
        self.start("etcd35")
        self.member.kill()
        shutil.rmtree(self.member.data)
        (self.files / "copy").rename(self.member.data)
        super().verify()


class BackFromEtcd(Compatible):
    def prepare(self):
        super().prepare()
        self.live("etcd35")

    def act(self):
        self.live(logs=[TOOK_OVER])


class Backup(Story):
    def prepare(self):
        self.restore()
        self.member.flags = [f"--backup-to={self.backup_url}", "--backup-retention=1ms", "--backup-snapshot-interval=1s"]
        self.live(logs=["archived a full snapshot"])
        time.sleep(1)  # The next write makes a snapshot due.

    def act(self):
        expiring = [min(self.files.glob(f"backup/**/*.{kind}.zst")) for kind in ("db", "log")]
        self.start()
        self.write()
        self.wait(lambda: not any(path.exists() for path in expiring), "deletion of a snapshot and a segment")
        self.write()
        self.check()
        self.stop()

    def verify(self):
        # The next start would replace a snapshot that the fault has destroyed.
        self.apusutl("backup", "restore", self.backup_url, f"--output={self.files}/early.db")
        self.start()
        backups.wait_for_entry(self.member.raft_index("applied"), self.backup_url)
        self.stop()
        shutil.rmtree(self.member.data)
        self.apusutl("backup", "restore", self.backup_url, *self.restore_flags)
        super().verify()


class ForcedStart(Story):
    """It raises the revision, and is repeated with the same flags."""

    def act(self):
        self.member.flags = FORCED
        self.live(logs=["bumping latest revision"])

    def verify(self):
        self.member.flags = FORCED
        super().verify()
        assert self.member.status()["header"]["revision"] > 10**9
