"""The programs start and exit under the conditions of real hosts."""

import subprocess

import pytest
from kit import BUILD, Cluster, open_channel, shims
from kit.certificates import Authority


@pytest.fixture(scope="module")
def preloaded(tmp_path_factory):
    library = shims.build("preloaded", tmp_path_factory.mktemp("preloaded"))
    return lambda program, *words: subprocess.run(
        [BUILD / program, *words], env={"LD_PRELOAD": str(library)}, capture_output=True, text=True, timeout=30, check=False)


@pytest.mark.parametrize("program", ["apus", "apusctl", "apusutl", "apus-bench", "launcher"])
def test_arguments_are_found_after_a_library_has_changed_the_environment(preloaded, program):
    assert "no-such-flag" in preloaded(program, "--no-such-flag").stderr


def test_exit_does_not_free_openssl_under_other_threads(preloaded, tmp_path):
    authority = Authority(tmp_path)
    certificate, key = authority.sign("server")
    with Cluster(("apus",), flags=[f"--cert-file={certificate}", f"--key-file={key}"], client_scheme="https") as cluster:
        done = preloaded("apusctl", "--cacert", authority.root, "--endpoints", cluster.members[0].client_url, "put", "k", "")
        assert (done.returncode, done.stdout, done.stderr) == (0, "OK\n", "watching OpenSSL\n")


def test_two_names_of_one_listen_address():
    cluster = Cluster(("apus",))
    (member,) = cluster.members
    member.flags = [f"--listen-client-urls=http://localhost:{member.client_port},{member.client_url}",
                    f"--listen-peer-urls={member.peer_url},http://localhost:{member.peer_port}"]
    with cluster:
        cluster.ctl("put", "k", "v", check=True)


def test_a_stored_alarm_is_logged_at_the_start(api):
    with Cluster(("apus",)) as cluster, open_channel(cluster.endpoints[0]) as channel:
        (member,) = cluster.members
        api.grpc.MaintenanceStub(channel).Alarm(api.rpc.AlarmRequest(action="ACTIVATE", memberID=1, alarm="NOSPACE"), timeout=30)
        channel.close()
        member.stop()
        member.start().wait_log("apusctl alarm disarm")


def test_a_data_directory_of_a_newer_etcd_is_refused_unchanged(tmp_path):
    with Cluster(("apus",)) as cluster:
        (member,) = cluster.members
        cluster.ctl("snapshot", "save", tmp_path / "backup.db", check=True)
        member.stop()
        member.data = tmp_path / "restored"
        cluster.ctl("snapshot", "restore", tmp_path / "backup.db", "--data-dir", member.data, "--name", member.name,
                    "--initial-cluster", cluster.initial_cluster, "--initial-advertise-peer-urls", member.peer_url, check=True)
        store = member.data / "member" / "snap" / "db"
        newer = store.read_bytes().replace(b"storageVersion3.5.0", b"storageVersion3.8.0")
        store.write_bytes(newer)
        assert member.start().process.wait(30) != 0
        assert "apusutl snapshot restore" in member.log_since_start() and store.read_bytes() == newer
