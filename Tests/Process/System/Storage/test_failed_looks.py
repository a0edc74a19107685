"""Files that cannot be used, together with a second mishap. Tests/Process/Sweep has the single failures."""

import shutil

import pytest
from kit import Cluster, until
from kit.damaged_members import PATIENCE, get
from kit.read_errors import allow_read_errors, failing_reads
from kit.swaps import frozen_database, put, wait_until_open


@pytest.mark.parametrize("fault", ["damaged", "missing", "only-wal", "unreadable"])
def test_a_leftover_force_flag_needs_the_list_of_members(fault):
    flags = ["--membership=auto", "--snapshot-count=10", "--backend-batch-interval=50ms"]
    has_export = fault in ("damaged", "missing")
    cluster = Cluster(flags=flags + ["--compatible-with=3.5"] * has_export)
    allow_read_errors(cluster)
    with cluster:
        member, peer, _ = cluster.members
        # The WAL is then read from a snapshot on, and does not name the members.
        until(lambda: [put(member, "key")] and "saved snapshot" in member.log_text(), PATIENCE)
        if has_export:
            wait_until_open(member, "3.5")
        member.stop()
        cluster.leader()
        member.flags.append("--force-new-cluster")
        if fault == "damaged":
            member.store_tree.write_bytes(member.store_tree.read_bytes().replace(b"peerURLs", b"peerURLr"))
        elif fault == "missing":
            shutil.rmtree(member.store_tree.parent)
        elif fault == "only-wal":
            member.store_tree.unlink()
        else:
            with failing_reads([member]):
                assert member.start().process.wait(PATIENCE) == 1
            assert "the list of members cannot be read" in member.log_since_start()
        member.start().wait_ready(PATIENCE)
        assert "ignoring --force-new-cluster" in member.log_since_start()
        put(member, "later")
        assert get(peer, "later") == "value"


def test_a_stale_export_hides_no_peer_from_a_leftover_force_flag():
    with Cluster(["apus"], ["--snapshot-count=10", "--backend-batch-interval=50ms", "--compatible-with=3.5"]) as cluster:
        (member,) = cluster.members
        member.stop()
        member.flags.append("--force-new-cluster")
        member.start().wait_ready(PATIENCE)
        wait_until_open(member, "3.5")
        with frozen_database(member):
            peer = cluster.add("apus", "late")
            peer.wait_ready(PATIENCE)
            goal = member.log_text().count("saved snapshot") + 2
            until(lambda: [put(member, "key")] and member.log_text().count("saved snapshot") >= goal, PATIENCE)
            member.kill()
        member.store_tree.write_bytes(member.store_tree.read_bytes().replace(b'"name":"late"', b'"name":"lost"'))
        member.start().wait_ready(PATIENCE)
        assert "ignoring --force-new-cluster" in member.log_since_start()
        put(member, "later")
        assert get(peer, "later") == "value"


def test_a_dangling_link_in_the_place_of_the_export_is_set_aside():
    with Cluster(["apus"], ["--compatible-with=3.5"]) as cluster:
        (member,) = cluster.members
        member.stop()
        database = member.data / "member/snap/db"
        database.unlink(missing_ok=True)
        database.symlink_to("nowhere")
        member.start().wait_ready(PATIENCE)
        wait_until_open(member, "3.5")
        assert database.is_file() and database.with_suffix(".obsolete").is_symlink()
