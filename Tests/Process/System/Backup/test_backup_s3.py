"""Continuous backup to real S3 servers. Every endpoint, that of the token service too, is on loopback."""

import json
import os
import pathlib
import signal
import subprocess
import time
import types

import pytest
from kit import APUSUTL, Cluster, open_channel, poll, s3_servers, until
from kit.backups import control
from kit.certificates import Authority
from kit.s3_servers import BUCKET, KEYS, SECRET


@pytest.fixture(scope="module")
def minio(tmp_path_factory):
    folder = tmp_path_factory.mktemp("minio")
    with s3_servers.minio(folder / "server", Authority(folder / "pki")) as server:
        yield server


def settings(server, **more):
    """The variables that a member and apusutl both read."""
    trust = {"ETCD_BACKUP_S3_CA_FILE": server.ca_file} if server.ca_file else {}
    endpoints = dict.fromkeys(("ETCD_BACKUP_S3_ENDPOINT", "AWS_ENDPOINT_URL_STS", "AWS_EC2_METADATA_SERVICE_ENDPOINT"), server.endpoint)
    return endpoints | {"AWS_EC2_METADATA_DISABLED": "true"} | trust | more


def archiving(url, environment):
    cluster = Cluster(("apus",), flags=["--backup-to", url])
    cluster.members[0].environment |= environment
    return cluster


def backup(environment, *arguments):
    return subprocess.run([APUSUTL, "backup", *map(str, arguments)], env=environment, capture_output=True, text=True,
                          timeout=120, check=False)


def put_and_archive(cluster, key):
    """Returns the revision of the put once the backup can restore it."""
    revision = json.loads(cluster.ctl("put", key, "v", "-w", "json", check=True).stdout)["header"]["revision"]
    member = cluster.members[0]
    until(lambda: member.metric("apus_backup_last_revision") >= revision and member.metric("apus_backup_restorable"),
          90, "archived revision")
    return revision


def restored_revision(url, environment, folder):
    done = backup(environment, "restore", url, "--output", folder / "restored.db", "--bump-revision=0")
    assert done.returncode == 0, done.stderr
    status = subprocess.run([APUSUTL, "snapshot", "status", folder / "restored.db", "-w", "json"], capture_output=True, check=True)
    return json.loads(status.stdout)["revision"]


def check_multipart_backup(server, api, tmp_path, **more):
    """A snapshot of two parts and a log, encrypted, below a prefix that needs escaping."""
    url = f"s3://{BUCKET}/{tmp_path.name}/a b+ü=%41"
    (tmp_path / "key").write_text(os.urandom(32).hex() + "\n")
    environment = settings(server, ETCD_BACKUP_KEY_FILE=str(tmp_path / "key"), **KEYS, **more)
    with Cluster(("apus",)) as cluster:
        member = cluster.members[0]
        with open_channel(member.endpoint) as channel:
            for number in range(9):
                api.grpc.KVStub(channel).Put(api.rpc.PutRequest(key=b"large%d" % number, value=os.urandom(1 << 20)), timeout=30)
        member.stop()
        member.flags, member.environment = ["--backup-to", url], member.environment | environment
        member.start().wait_ready()
        put_and_archive(cluster, "first")
        revision = put_and_archive(cluster, "second")
        assert SECRET not in member.log_text() + pathlib.Path(f"/proc/{member.process.pid}/cmdline").read_text()

    stored = [server.contents(name) for name in server.names() if name.startswith(url.removeprefix(f"s3://{BUCKET}/"))]
    assert max(map(len, stored)) > 8 << 20 and all(content.startswith(b"APUSENC") for content in stored)
    assert restored_revision(url, environment, tmp_path) == revision
    return types.SimpleNamespace(url=url, environment=environment)


def test_an_encrypted_backup_in_minio_restores(minio, api, tmp_path):
    written = check_multipart_backup(minio, api, tmp_path, ETCD_BACKUP_S3_KMS_KEY_ID=s3_servers.KMS_KEY)
    for change, reason in [
        ({"AWS_SECRET_ACCESS_KEY": "wrong-" + SECRET}, "SignatureDoesNotMatch"),
        ({"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}, "no S3 credentials"),
        ({"ETCD_BACKUP_S3_CA_FILE": ""}, "S3 CA file"),
        ({"ETCD_BACKUP_KEY_FILE": ""}, "Give the key file"),
    ]:
        done = backup(written.environment | change, "verify", written.url)
        assert done.returncode != 0 and reason in done.stdout + done.stderr and SECRET not in done.stdout + done.stderr
    assert "NoSuchBucket" in backup(written.environment, "list", "s3://absent").stderr


@pytest.mark.extended
def test_an_encrypted_backup_in_seaweedfs_restores(api, tmp_path):
    with s3_servers.seaweedfs(tmp_path / "server") as server:
        written = check_multipart_backup(server, api, tmp_path)
        done = backup(written.environment | {"AWS_SECRET_ACCESS_KEY": "wrong"}, "list", written.url)
        assert "SignatureDoesNotMatch" in done.stderr


@pytest.mark.extended
def test_a_completion_may_send_only_blanks(api, tmp_path):
    with s3_servers.minio(tmp_path / "server") as server, s3_servers.slow_completions(server, seconds=50) as endpoint:
        check_multipart_backup(server, api, tmp_path, ETCD_BACKUP_S3_ENDPOINT=endpoint)


def test_a_locked_bucket_is_read_as_it_was_before_a_deletion(minio, tmp_path):
    url, environment = "s3://locked/prefix", settings(minio, **KEYS)
    minio.request("PUT", "/locked", headers=["x-amz-bucket-object-lock-enabled: true"])
    with archiving(url, environment) as cluster:
        put_and_archive(cluster, "first")
        revision = put_and_archive(cluster, "second")
    names = minio.names("locked")
    as_of = f"--as-of=@{time.time():.3f}"
    for name in names:
        minio.request("PUT", f"/locked/{name}", "overwritten")
        minio.request("DELETE", f"/locked/{name}")
    assert "--as-of" in backup(environment, "list", url).stderr
    assert "verified" in backup(environment, "verify", url, as_of).stdout
    assert f"Restored revision {revision} " in backup(environment, "restore", url, as_of, "--data-dir", tmp_path / "data").stdout


def test_a_follower_learns_the_progress_from_the_leader(minio):
    cluster = Cluster(("apus", "apus"), flags=["--backup-to", f"s3://{BUCKET}/follower"])
    for member in cluster.members:
        member.environment |= settings(minio, **KEYS)

    def learns_while_the_bucket_hangs():
        revision = json.loads(cluster.ctl("put", "key", "v", "-w", "json", check=True).stdout)["header"]["revision"]
        informed = lambda: sum(member.metric("apus_backup_last_revision") >= revision for member in cluster.members)
        until(informed, 60, "archived revision")
        minio.process.send_signal(signal.SIGSTOP)
        try:
            return informed() == 1 and poll(lambda: informed() == 2, 7, interval=0.3)
        finally:
            minio.process.send_signal(signal.SIGCONT)

    with cluster:
        until(lambda: all(member.metric("apus_backup_restorable") for member in cluster.members), 60, "backup", interval=0.3)
        until(learns_while_the_bucket_hangs, 120, "progress from the leader")


def test_web_identity_with_the_bucket_in_the_host_name(minio, tmp_path):
    url, token, role = f"s3://{BUCKET}/identity", "header.claims+/=.signature", "arn:aws:iam::1:role/backup"
    (tmp_path / "token").write_text(token + "\n")
    with s3_servers.token_service(minio, token, role) as token_service:
        environment = settings(
            minio, AWS_ENDPOINT_URL_STS=token_service, AWS_WEB_IDENTITY_TOKEN_FILE=str(tmp_path / "token"), AWS_ROLE_ARN=role,
            ETCD_BACKUP_S3_ENDPOINT=minio.endpoint.replace("127.0.0.1", "s3.localhost"), ETCD_BACKUP_S3_ADDRESSING="virtual")
        with archiving(url, environment) as cluster:
            revision = put_and_archive(cluster, "key")
        refused = backup(environment | {"AWS_ROLE_ARN": "another"}, "list", url).stderr
        assert "InvalidIdentityToken" in refused and token not in refused
    # The other address style, and keys from the default file, find the same objects.
    (tmp_path / ".aws").mkdir()
    (tmp_path / ".aws" / "credentials").write_text("[default]\n" + "".join(f"{k.lower()} = {v}\n" for k, v in KEYS.items()))
    assert restored_revision(url, settings(minio, HOME=str(tmp_path)), tmp_path) == revision


def test_credentials_of_the_pod_and_of_the_instance(minio, tmp_path):
    url, token = f"s3://{BUCKET}/role", tmp_path / "token"
    token.write_text("pod-token\n")
    with s3_servers.role_service(minio, "pod-token") as service:
        # MinIO cannot serve as a proxy, so these requests succeed only if they use none.
        pod = settings(minio, AWS_CONTAINER_CREDENTIALS_FULL_URI=f"{service}/v1/credentials",
                       AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=str(token), http_proxy=minio.endpoint)
        with archiving(url, pod) as cluster:
            revision = put_and_archive(cluster, "key")
        instance = settings(minio, AWS_EC2_METADATA_SERVICE_ENDPOINT=service, http_proxy=minio.endpoint)
        assert "no S3 credentials were found" in backup(instance, "list", url).stderr
        assert restored_revision(url, instance | {"AWS_EC2_METADATA_DISABLED": "false"}, tmp_path) == revision
        token.write_text("expired")
        assert "HTTP status 401" in backup(pod, "list", url).stderr


def test_nothing_is_stored_with_a_kms_key_that_the_server_lacks(minio):
    with archiving(f"s3://{BUCKET}/kms", settings(minio, ETCD_BACKUP_S3_KMS_KEY_ID="absent", **KEYS)) as cluster:
        cluster.members[0].wait_log("failed to record the settings", timeout=60)
        control(cluster, "check", "--timeout=1s", code=1)
    assert not any(name.startswith("kms/") for name in minio.names())


@pytest.mark.parametrize("flags, environment", [
    (["--backup-to", "s3://id:hunter2@bucket", "--backup-s3-endpoint=http://127.0.0.1:1?secret=hunter2"], {}),
    (["--backup-to=s3://bucket"], {"ETCD_BACKUP_S3_ENDPOINT": "id:hunter2@127.0.0.1:1"}),
], ids=["flags", "variable"])
def test_a_password_in_a_url_is_refused_and_not_logged(flags, environment):
    with Cluster(()) as cluster:
        member = cluster.new_member("apus", "m1")
        cluster.members, cluster.initial_cluster = [member], f"m1={member.peer_url}"
        member.flags, member.environment = flags, environment | {"AWS_EC2_METADATA_DISABLED": "true"}
        assert member.start().process.wait(60) == 1
        assert "must have the form" in member.log_text() and "hunter2" not in member.log_text()


def test_a_server_that_hangs_delays_neither_writes_nor_a_stop(tmp_path):
    url = f"s3://{BUCKET}/hang"
    with s3_servers.minio(tmp_path / "server") as server, archiving(url, settings(server, **KEYS)) as cluster:
        member = cluster.members[0]
        put_and_archive(cluster, "before")
        server.process.send_signal(signal.SIGSTOP)
        cluster.ctl("put", "during", "v", check=True)
        until(lambda: member.metric("apus_backup_lag_seconds") > 2, 60, "lag")
        member.stop()
        server.process.send_signal(signal.SIGCONT)
        member.start().wait_ready()
        revision = put_and_archive(cluster, "after")
        assert restored_revision(url, settings(server, **KEYS), tmp_path) == revision
