"""Data directories with long values, copied as people do: the hard links between log and store are gone then."""

import shutil

from harness import Cluster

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


def test_a_copy_whose_values_are_older_than_its_tree_makes_a_cluster():
    with Cluster(("apus",)) as cluster:
        member = cluster.members[0]
        for key, value in (("copied", PACKED), ("too-late", PACKED), ("later", "short")):
            cluster.ctl("put", key, value, check=True)
        member.stop()
        file, = member.data.glob("member/store/values-*")
        file.write_bytes(file.read_bytes()[:len(PACKED)])
        member.start()
        assert member.process.wait(20) == 1
        assert f"{file} is cut short" in member.log_since_start()
        for member.flags in (["--force-new-cluster"], []):
            member.start().wait_ready()
            assert contents(cluster) == {"copied": PACKED}
            member.stop()
        assert "the newest values are not in this copy" in member.log_text()
