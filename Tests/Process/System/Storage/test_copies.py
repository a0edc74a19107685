"""Data directories with long values, copied as people do: the hard links between log and store are gone then."""

import shutil

from kit import Cluster, until

PACKED, SHARED = "p" * 2_000, "s" * 50_000


def contents(cluster):
    words = cluster.ctl("get", "", "--prefix", check=True).stdout.split()
    return dict(zip(words[::2], words[1::2], strict=True))


def test_a_copy_goes_on(tmp_path):
    with Cluster(("apus",)) as cluster:
        member, expected = cluster.members[0], {}
        for number in range(2):
            for value in (PACKED, SHARED):
                expected[f"{value[0]}{number}"] = value
                cluster.ctl("put", f"{value[0]}{number}", value, check=True)
            member.stop()
            shutil.copytree(shutil.move(member.data, tmp_path / str(number)), member.data)
            member.start().wait_ready()
            assert contents(cluster) == expected


def test_a_copy_whose_wal_and_values_are_older_than_its_tree_makes_a_cluster(tmp_path):
    with Cluster(("apus",)) as cluster:
        member = cluster.members[0]
        wal = member.data / "member" / "wal"
        lease = cluster.ctl("lease", "grant", "600", check=True).stdout.split()[1]
        cluster.ctl("put", "lock", "held", "--lease", lease, check=True)
        cluster.ctl("put", "copied", PACKED, check=True)
        shutil.copytree(wal, tmp_path / "wal")
        cluster.ctl("put", "too-late", PACKED, check=True)
        cluster.ctl("lease", "revoke", lease, check=True)
        member.stop()
        shutil.rmtree(wal)
        shutil.move(tmp_path / "wal", wal)
        file, = member.data.glob("member/store/values-*")
        file.write_bytes(file.read_bytes()[:len(PACKED)])
        member.start()
        assert member.process.wait(20) == 1
        assert "--force-new-cluster makes" in member.log_since_start()
        for member.flags in (["--force-new-cluster"], []):
            member.start().wait_ready()
            # The lock returns with the older revision, but only until its lease has expired again.
            until(lambda: contents(cluster) == {"copied": PACKED})
            member.stop()
        assert "the newest values are not in this copy" in member.log_text()
