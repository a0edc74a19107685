"""A snapshot has every acknowledged write, or the command that saves it fails."""

import concurrent.futures
import json
import shutil
import subprocess
import time

import grpc
import pytest
from kit import APUSCTL, APUSUTL, Cluster, free_ports, open_channel, until
from kit.snapshots import ours, run


def revision(file):
    return json.loads(ours("snapshot", "status", file, "-w", "json"))["revision"]


def save(endpoint, file, *flags, program=APUSCTL):
    return run(program, "--endpoints", endpoint, "snapshot", "save", file, *flags)


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_a_member_without_a_quorum_gives_a_snapshot_only_on_request(kind, tmp_path):
    file, etcdctl, soon = tmp_path / "backup.db", tmp_path / "etcdctl", "--command-timeout=2s"
    etcdctl.symlink_to(APUSCTL)
    with Cluster((kind, kind)) as cluster:
        survivor, other = cluster.members
        cluster.ctl("put", "k", "v", check=True)
        assert save(survivor.endpoint, file, "--command-timeout=60s")[0] == 0 and revision(file) == 2
        other.kill()
        file.write_text("previous")
        for program, flags in ((APUSCTL, []), (etcdctl, ["--consistency=l"])):
            code, _, error = save(survivor.endpoint, file, "--command-timeout=500ms", *flags, program=program)
            assert code == 5 and "no quorum has confirmed" in error and "--consistency=s" in error
            assert file.read_text() == "previous" and sorted(tmp_path.iterdir()) == [file, etcdctl]
        assert save(survivor.endpoint, file, "--consistency=s")[::2] == (0, "") and revision(file) == 2
        file.unlink()
        code, _, error = save(survivor.endpoint, file, soon, program=etcdctl)
        assert code == 0 and error.startswith("Warning: the snapshot may lack") and revision(file) == 2


def test_a_learner_needs_a_quorum_too(tmp_path):
    file, only_grpc = tmp_path / "backup.db", [f"--listen-client-http-urls=http://127.0.0.1:{free_ports(1)[0]}"]
    with Cluster(("apus",), ["--strict-reconfig-check=false"]) as cluster:
        voter, learner = cluster.members[0], cluster.add("apus", "m2", flags=only_grpc, learner=True)
        learner.wait_ready()
        cluster.ctl("put", "k", "v", endpoints=[voter.endpoint], check=True)
        assert save(learner.endpoint, file, "--command-timeout=60s")[0] == 0 and revision(file) == 2
        voter.kill()
        assert save(learner.endpoint, file, "--command-timeout=500ms")[0] == 5
        assert save(learner.endpoint, file, "--consistency=s")[0] == 0


def test_alarms_and_an_empty_history_prevent_no_snapshot(api, tmp_path):
    with Cluster(("apus",)) as cluster:
        (member,) = cluster.members
        assert save(member.endpoint, tmp_path / "empty.db")[::2] == (0, "")
        for words in (["put", "k", "v"], ["del", "k"], ["compact", "3", "--physical"]):
            cluster.ctl(*words, check=True)
        for alarm in ("NOSPACE", "CORRUPT"):
            api.grpc.MaintenanceStub(open_channel(member.endpoint)).Alarm(api.rpc.AlarmRequest(action="ACTIVATE", alarm=alarm), timeout=60)
            assert save(member.endpoint, tmp_path / "backup.db")[::2] == (0, "")


@pytest.mark.parametrize("old_downloads, code", [(1, 0), (3, 5)])
def test_a_load_balancer_cannot_substitute_an_old_member(api, tmp_path, old_downloads, code):
    with Cluster(("apus",)) as cluster:
        channel = open_channel(cluster.endpoints[0])

        def download():
            return list(api.grpc.MaintenanceStub(channel).Snapshot(api.rpc.SnapshotRequest(), timeout=60))

        downloads = [download()] * old_downloads
        cluster.ctl("put", "k", "v", check=True)
        downloads.append(download())

        class Balancer(api.grpc.KVServicer, api.grpc.MaintenanceServicer):
            def Range(self, request, _):
                return api.grpc.KVStub(channel).Range(request, timeout=60)

            def Snapshot(self, *_):
                yield from downloads.pop(0)

        server, endpoint = grpc.server(concurrent.futures.ThreadPoolExecutor(2)), f"127.0.0.1:{free_ports(1)[0]}"
        api.grpc.add_KVServicer_to_server(Balancer(), server)
        api.grpc.add_MaintenanceServicer_to_server(Balancer(), server)
        server.add_insecure_port(endpoint)
        server.start()
        try:
            assert save(endpoint, tmp_path / "backup.db", "--command-timeout=60s")[0] == code
        finally:
            server.stop(0).wait()
    assert [revision(file) for file in tmp_path.iterdir()] == ([] if code else [2])


@pytest.fixture(scope="module")
def killed(tmp_path_factory):
    """The directory of a member that has an export for etcd, and whose last write is only in its WAL."""
    data = tmp_path_factory.mktemp("killed") / "data"
    with Cluster(("apus",), ["--compatible-with=auto"]) as cluster:
        (member,) = cluster.members
        cluster.ctl("put", "k", "first write", check=True)
        until((member.data / "member/snap/db").exists, 60)
        member.stop()
        member.flags = ["--backend-batch-interval=1h"]
        member.start().wait_ready()
        cluster.ctl("put", "k", "last write", check=True)
        # Above the synced mark, which is written at most every 100 ms, a cut is a torn tail.
        time.sleep(0.2)
        cluster.ctl("put", "mark", "", check=True)
        cluster.ctl("put", "mark", "", check=True)
        member.kill()
        subprocess.run(["cp", "-a", "--sparse=always", member.data, data], check=True)
    return data


@pytest.mark.parametrize("fault", ["none", "missing", "damaged", "shortened"])
def test_the_offline_commands_need_the_whole_wal(killed, fault, tmp_path):
    data, result = tmp_path / "data", tmp_path / "result"
    subprocess.run(["cp", "-a", "--sparse=always", killed, data], check=True)
    (segment,) = data.glob("member/wal/*.wal")
    with open(segment, "r+b") as file:
        file.seek(file.read(1 << 20).index(b"last write"))
        file.write({"damaged": b"L"}.get(fault, b""))
        if fault == "shortened":
            file.truncate()
    if fault == "missing":
        shutil.rmtree(segment.parent)
    restore = ["snapshot", "restore", data / "member/snap/db", "--skip-hash-check", "--data-dir"]
    commands = [["snapshot", "save", "--data-dir", data], ["salvage", "--data-dir", data], restore,
                ["recover", data, "--rehearsal", "--data-dir"]]
    for number, words in enumerate(commands):
        target = result / str(number)
        result.mkdir(exist_ok=True)
        if fault != "none":
            code, _, error = run(APUSUTL, *words, target)
            assert code == 1 and "add --accept-loss" in error, words
            assert not list(result.glob(f"{number}*"))
        ours(*words, target, *["--accept-loss"] * (fault != "none"))
        saved = target if target.is_file() else target / "member/snap/db"
        assert (b"last write" in saved.read_bytes()) == (fault == "none") and b"first write" in saved.read_bytes()
    (tmp_path / "etcdutl").symlink_to(APUSUTL)
    assert run(tmp_path / "etcdutl", *restore, result / "by an installer")[0] == 0
