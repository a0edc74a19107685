"""What the programs say about their settings: the cause of each refusal, and never a secret."""

import json
import subprocess
import urllib.error
import urllib.request

import pytest
from kit import APUSCTL, BUILD, Cluster
from kit.certificates import Authority

SECRET = "hunter2"
URL = f"http://root:{SECRET}@127.0.0.1:1"
KEY = f"-----BEGIN PRIVATE KEY-----\n{SECRET}\n-----END PRIVATE KEY-----"
FILES = {
    "tab.yaml": b"users:\n\t- name: root\n",
    "latin.yaml": b"users: [{name: root, roles: [root], password-file: latin}]\n",
    "latin": SECRET.encode() + b"\xfc\n",
    "cluster.conf": f"defaults:\n  discovery-pasword: {SECRET}\n  listen-metrics-urls: {URL}\nmembers:\n- client-url: {URL}/\n".encode(),
}


def run(folder, program, *words, **variables):
    done = subprocess.run([BUILD / program, *words], cwd=folder, env=variables, capture_output=True, text=True, timeout=20, check=False)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize("words, variables, cause", [
    (["apus", "--config-file=tab.yaml"], {}, "indented with a tab"),
    (["apus", "--auth-file=tab.yaml"], {}, "indented with a tab"),
    (["apus", "--name=a,b"], {}, "cannot contain a comma"),
    (["apus", "--name=a,b", "--initial-cluster=c=http://127.0.0.1:1"], {}, "cannot contain a comma"),
    (["apusctl", "member", "add", "a,b", "--peer-urls=http://127.0.0.1:1", "--endpoints=127.0.0.1:1"], {}, "cannot contain a comma"),
    (["apus", "--auth-file=latin.yaml"], {}, "Save it as UTF-8"),
    (["apus", f"ETCD_ROOT_PASSWORD={SECRET}"], {}, "not a valid flag"),
    (["apus", f"--listen-peer-urls={URL}/path"], {}, "user name or password"),
    (["apus"], {"ETCD_INITIAL_CLUSTER": f"a={URL}"}, "user name or password"),
    (["apus"], {"ETCD_KEY_FILE": KEY, "ETCD_NAME": "a,b"}, "got its content"),
    (["apus", "gateway", "start", "--listen-addr=127.0.0.1:1", "--endpoints", URL], {}, "user name or password"),
    (["apus", "grpc-proxy", "start", f"--endpoints={URL}"], {}, "user name or password"),
    (["apus", "grpc-proxy", "start", "--endpoints=127.0.0.1:1", "--client-crl-file=list", "--memory-budget=1"], {}, "needs --trusted-ca-file"),
    (["apusctl", "--debug", "get", "k"], {"ETCDCTL_ENDPOINTS": URL, "ETCDCTL_USER": f"root:{SECRET}", "ETCDCTL_PASSWORD": SECRET,
                                          "ETCDCTL_AUTH_JWT_TOKEN": SECRET, "ETCDCTL_PW": SECRET}, "ETCDCTL_PASSWORD=(hidden)"),
    (["apusctl", "get", "k", "--endpoints=127.0.0.1:1"], {"ETCDCTL_CACERT": KEY}, "got its content"),
    (["apusctl", "get", "k", f"-password={SECRET}"], {}, "in -password="),
    (["apusctl", "get", "k", f"-uroot:{SECRET}"], {}, "unknown shorthand flag"),
    (["apusutl", "snapshot", "restore", "file", f"--initial-cluster=a={URL}"], {}, "user name or password"),
    (["apus-bench", "put", f"--endpoints={URL}"], {}, "user name or password"),
    (["launcher", "check"], {}, "discovery-password"),
])
def test_a_refusal_names_its_cause_and_no_secret(tmp_path, words, variables, cause):
    for name, content in FILES.items():
        (tmp_path / name).write_bytes(content)
    code, output = run(tmp_path, *words, **variables)
    assert code != 0 and cause in output and SECRET not in output, output


def test_a_member_shows_no_secret(tmp_path):
    cluster = Cluster(("apus",), flags=["--log-level=debug", f"--audit-log={tmp_path}/audit", "--discovery-password", SECRET])
    (member,) = cluster.members
    member.environment |= {"ETCD_ROOT_PASSWORD": SECRET, "ETCD_PW": SECRET}
    with cluster:
        for words in (["user", "add", f"root:{SECRET}"], ["user", "grant-role", "root", "root"], ["auth", "enable"]):
            cluster.ctl(*words, check=True)
        # With --password, all of --user is the name.
        assert run(tmp_path, APUSCTL, "--endpoints", member.endpoint, "--user", f"root:{SECRET}", "--password=old", "get", "k")[0] != 0
        with urllib.request.urlopen(f"{member.client_url}/debug/vars", timeout=10) as page:
            shown = page.read().decode()
        member.stop()
        shown += member.log_text() + (tmp_path / "audit").read_text()
    assert "ETCD_ROOT_PASSWORD" in shown and "root:(hidden)" in shown and SECRET not in shown


def test_the_check_reads_the_files_and_changes_nothing(tmp_path):
    certificate, key = Authority(tmp_path).sign("server")
    before = sorted(tmp_path.iterdir())
    flags = ["check", "--listen-client-urls=https://127.0.0.1:1", "--advertise-client-urls=https://127.0.0.1:1", f"--cert-file={certificate}",
             "--listen-peer-urls=https://127.0.0.1:2", "--peer-auto-tls", "--log-outputs=log", "--audit-log=audit",
             f"--backup-to=file://{tmp_path}/backup"]
    code, output = run(tmp_path, "apus", *flags, ETCD_KEY_FILE=str(key))
    assert code == 0 and "The settings are valid." in output, output
    for variable in ("KEY_FILE", "AUTH_FILE", "BACKUP_KEY_FILE"):
        code, output = run(tmp_path, "apus", *flags, **{"ETCD_KEY_FILE": str(key), f"ETCD_{variable}": "missing"})
        assert code == 1 and "missing" in output, output
    code, output = run(tmp_path, "apus", "check", ETCD_CLIENT_CERT_AUTH="true")
    assert code == 1 and "no https URL" in output, output
    assert sorted(tmp_path.iterdir()) == before


def test_a_client_that_sends_all_of_a_large_body_reads_the_refusal():
    with Cluster(("apus",)) as cluster, pytest.raises(urllib.error.HTTPError) as refusal:
        urllib.request.urlopen(f"{cluster.members[0].client_url}/v3/kv/put", b'{"value":"' + b"A" * 30_000_000 + b'"}', timeout=30)
    assert refusal.value.code == 429 and "larger than max" in json.load(refusal.value)["message"]
