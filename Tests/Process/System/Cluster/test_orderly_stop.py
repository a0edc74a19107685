"""Every member in turn is stopped and started, and real clients that know all endpoints notice nothing."""

import concurrent.futures
import contextlib
import http.client
import json
import re
import ssl
import subprocess
import threading

import pytest
from kit import BUILD, ETCDCTL, Cluster, programs, until
from kit.ports import free_ports


@contextlib.contextmanager
def running(*command, log):
    with open(log, "w") as output, subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=output) as process:
        try:
            yield process
        finally:
            process.kill()


def restart_each(cluster, write):
    """Calls `write` with 0, 1, 2 and so on meanwhile, and returns the number of calls."""
    done, halt = [], threading.Event()

    def work():
        while not halt.is_set():
            done.append(write(len(done)))

    with concurrent.futures.ThreadPoolExecutor() as pool:
        writing = pool.submit(work)
        try:
            for member in cluster.members:
                until(lambda wanted=len(done) + 5: len(done) >= wanted or writing.done(), 60)  # noqa: B008
                member.stop()
                member.start().wait_ready()
        finally:
            halt.set()
        writing.result()
    return len(done)


def test_etcdctl_and_the_swift_client(tmp_path):
    with Cluster() as cluster:
        endpoints, watched, swift = ",".join(m.client_url for m in cluster.members), tmp_path / "watch", tmp_path / "swift"
        etcdctl, lease = (ETCDCTL["3.5"], "--endpoints", endpoints), cluster.ctl("lease", "grant", "10", check=True).stdout.split()[1]
        with (running(*etcdctl, "watch", "--rev=1", "key", log=watched),
              running(*etcdctl, "lease", "keep-alive", lease, log=tmp_path / "lease") as keeper,
              running(BUILD / "client-examples", "endurance", endpoints, log=swift) as client):
            until(lambda: "begun" in swift.read_text())
            count = restart_each(cluster, lambda number: cluster.ctl("put", "key", str(number), "--lease", lease, check=True))
            until(lambda: re.findall(r"^\d+$", watched.read_text(), re.MULTILINE) == [str(number) for number in range(count)])
            assert keeper.poll() is None
            client.communicate(b"stop\n", timeout=60)
            assert client.returncode == 0 and "failed writes: 0\n" in swift.read_text(), swift.read_text()


@pytest.mark.extended
def test_an_api_server(tmp_path):
    key, tokens, log, (port,) = tmp_path / "key", tmp_path / "tokens", tmp_path / "log", free_ports(1)
    subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True)
    tokens.write_text("token,admin,admin,system:masters\n")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE

    def request(method, path, body=None):
        with contextlib.closing(http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=30)) as connection:
            connection.request(method, path, body and json.dumps(body), {"Authorization": "Bearer token"})
            return connection.getresponse().status

    def create(number):
        assert request("POST", "/api/v1/namespaces/default/configmaps", {"metadata": {"name": f"map-{number}"}}) == 201

    with Cluster() as cluster, running(
            programs.find("kube-apiserver"), "--etcd-servers", ",".join(m.client_url for m in cluster.members), f"--secure-port={port}",
            "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", f"--cert-dir={tmp_path}",
            f"--token-auth-file={tokens}", "--service-cluster-ip-range=10.96.0.0/16", "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}", log=log):
        until(lambda: request("GET", "/readyz") == request("GET", "/api/v1/namespaces/default") == 200, 180, despite=OSError)
        restart_each(cluster, create)
        assert not re.findall(r".*(?:watch chan error|Terminating all watchers|no leader).*", log.read_text())
