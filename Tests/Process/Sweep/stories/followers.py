"""Stories of a follower that replaces its data, beside two healthy peers."""

from kit import until
from kit.damaged_members import flip_in_wal

from ..keys import PATIENCE, call
from .base import Story


class Follower(Story):
    size = 3
    flags = ()
    proof = ""  # a line of the member's log

    def prepare(self):
        """The member goes through the story once, so that the next time has kept files to delete."""
        self.cluster.flags += self.flags
        self.member.flags = ["--leader-priority=0"]
        self.start_peers()
        self.live()
        self.harm()
        self.live(logs=[self.proof])
        self.harm()
        for peer in self.peers:
            peer.stop()

    def start_peers(self):
        for peer in self.peers:
            peer.start()

    def act(self):
        self.start_peers()
        for peer in self.peers:
            peer.wait_ready()
        self.live(logs=[self.proof])

    def verify(self):
        super().verify()
        for peer in self.peers:
            self.request(self.keys.check, peer)


class Install(Follower):
    flags = ("--snapshot-count=10", "--snapshot-catchup-entries=5", "--backend-batch-interval=50ms")
    proof = "applied snapshot"

    def harm(self):
        def is_left_behind():
            self.request(self.keys.put, self.peers[0], b"missed", 9)
            return all(peer.log_text().count("saved snapshot") >= goal for peer, goal in goals.items())

        self.write(self.peers[0])
        # With so much in its tree, the new store is synced in slices.
        self.request(self.keys.put, self.peers[0], b"large" * 110_000, 9)
        goals = {peer: peer.log_text().count("saved snapshot") + 3 for peer in self.peers}
        until(is_left_behind, PATIENCE, "snapshots of the peers", interval=0.01)


class Repair(Follower):
    # Failed attempts count too, and the next start must have one left.
    flags = ("--repair-attempts=1000",)
    proof = "repaired the store"

    def harm(self):
        self.member.store_tree.write_bytes(bytes(8192))


class Rejoin(Follower):
    flags = (*Repair.flags, "--membership=auto")
    proof = "rejoins by itself"

    def own_id(self):
        return call(self.member, "maintenance/status")["header"]["member_id"]

    def harm(self):
        self.start()
        self.old_id = self.own_id()
        self.stop()
        flip_in_wal(self.member, "overwritten")

    def verify(self):
        super().verify()
        assert self.own_id() != self.old_id, "the member has kept its ID"
