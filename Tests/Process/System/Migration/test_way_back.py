"""A cluster can return to etcd, and an etcd release that would diverge is kept out."""

import pytest
from kit import Cluster, until
from kit.damaged_members import apusutl, get, request

# The store's file stays empty, so that after a crash everything is in the WAL alone.
LAGGING = "--backend-batch-interval=1h"


def export(member, kind, *flags):
    target = member.data.with_suffix(".etcd")
    done = apusutl("export", "--data-dir", member.data, "--output-dir", target, *flags)
    assert done.returncode == 0, done.stderr
    member.kind, member.data = kind, target
    return member


def wait_for_version(members, version):
    for member in members:
        until(lambda member=member: f'"etcdcluster":"{version}' in request(member, "/version")[1], 30)


def test_an_older_etcd_is_kept_out_until_all_members_have_moved():
    with Cluster() as cluster:
        wait_for_version(cluster.members, "3.7")
        *others, first = cluster.members
        first.stop()
        export(first, "etcd35").start()
        cluster.ctl("put", "key", "written-later", endpoints=[others[0].endpoint], check=True)
        others[0].wait_log("older than the cluster version")
        first.wait_log("local version is too low")
        assert not any(b"written-later" in path.read_bytes() for path in first.data.glob("member/wal/*.wal"))

        for member in others:
            cluster.ctl("put", "other", "key", endpoints=[member.endpoint], check=True)
        for member in others:
            member.stop()
        for member in others:
            export(member, "etcd35").start()
        for member in cluster.members:
            member.wait_ready()
            assert get(member, "key") == "written-later"


@pytest.mark.parametrize("kind", ["etcd34", "etcd35"])
def test_an_export_after_a_crash_has_every_write(kind):
    with Cluster(("apus",), flags=[LAGGING]) as cluster:
        member = cluster.members[0]
        wait_for_version([member], "3.7")
        cluster.ctl("put", "key", "acknowledged", check=True)
        member.kill()
        cluster.flags = []
        export(member, kind).start().wait_ready()
        assert get(member, "key") == "acknowledged"


def test_an_export_refuses_marked_data_and_can_keep_the_cluster_version():
    with Cluster(("apus",)) as cluster:
        member = cluster.members[0]
        wait_for_version([member], "3.7")
        member.stop()
        for mark in (member.data / "member/store/diverged", member.data / "member/retired"):
            mark.touch()
            assert "export again" in apusutl("export", "--data-dir", member.data, "--output-dir", cluster.folder / "no").stderr
            mark.unlink()
        assert export(member, "etcd35", "--keep-cluster-version").start().process.wait(30) != 0
        assert "invalid downgrade" in member.log_since_start()


def test_a_new_member_gets_no_entries_in_the_v2_format():
    """etcd 3.7 would panic on them."""
    with Cluster(("etcd35",)) as cluster:
        first = cluster.members[0]
        cluster.ctl("put", "key", "value", check=True)
        first.stop()
        first.kind = "apus"
        first.start().wait_ready()
        second = cluster.add("apus", "m2")
        second.wait_ready()
        assert get(second, "key") == "value"
        assert [any(b"/0/members/" in path.read_bytes() for path in member.data.glob("member/wal/*.wal"))
                for member in (first, second)] == [True, False]
