"""--force-new-cluster-bump-amount"""

import json

import pytest
from kit import Cluster, swaps, until
from kit.backups import backup_json, histories, wait_archived

BUMP = 1000
FLAGS = ["--force-new-cluster", f"--force-new-cluster-bump-amount={BUMP}"]


def revision(member):
    done = member.cluster.ctl("get", "k", "-w", "json", endpoints=[member.endpoint], check=True)
    return json.loads(done.stdout)["header"]["revision"]


def force(cluster, survivor):
    for member in cluster.members:
        member.kill()
    cluster.former += [member for member in cluster.members if member is not survivor]
    cluster.members, survivor.flags, survivor.initial_cluster = [survivor], FLAGS, f"{survivor.name}={survivor.peer_url}"
    survivor.start().wait_ready()


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_each_forced_start_raises_the_revision_once_and_new_members_agree(kind):
    cluster = Cluster((kind, kind), ["--strict-reconfig-check=false"])
    survivor = cluster.members[0]
    survivor.environment["ETCD_COMPATIBLE_WITH"] = "3.5"
    with cluster:
        cluster.ctl("put", "k", "kept", endpoints=[survivor.endpoint], check=True)
        survivor.kind = "apus"
        force(cluster, survivor)
        assert revision(survivor) == 2 + BUMP
        assert "compacted" in cluster.ctl("watch", "k", "--rev=3").stderr
        cluster.ctl("put", "later", "v", check=True)
        force(cluster, survivor)
        assert revision(survivor) == 3 + BUMP, "a restart has raised the revision again"

        joiner = cluster.add(kind, "m3")
        joiner.wait_ready()
        cluster.ctl("put", "joined", "v", check=True)
        assert revision(survivor) == revision(joiner) == 4 + BUMP
        assert cluster.ctl("get", "k", endpoints=[joiner.endpoint]).stdout == "k\nkept\n"
        until(lambda: len({row["HashKV"]["hash"] for row in json.loads(cluster.ctl("endpoint", "hashkv", "-w", "json").stdout)}) == 1, 30)

        force(cluster, survivor)
        assert revision(survivor) == 4 + 2 * BUMP
        swaps.wait_until_open(survivor, "3.5")
        survivor.kill()
        survivor.kind, survivor.flags = "etcd35", []
        survivor.start().wait_ready()
        assert revision(survivor) == 4 + 2 * BUMP


def test_a_sole_member_is_raised_only_with_both_flags_and_its_backup_follows(tmp_path):
    url = f"file://{tmp_path}/backup"
    with Cluster(("apus",), [f"--backup-to={url}"]) as cluster:
        (member,) = cluster.members
        cluster.ctl("put", "k", "kept", check=True)
        for flag in reversed(FLAGS):
            wait_archived(member, url)
            member.stop()
            member.flags = [flag]
            member.start().wait_ready()
            assert revision(member) == 2
        force(cluster, member)
        cluster.ctl("put", "later", "v", check=True)
        assert wait_archived(member, url)["revision"] == 3 + BUMP and len(histories(url)) > 1
        assert backup_json("restore", url, "--history=newest", "--output", tmp_path / "out.db")[0]["revision"] == 3 + BUMP
