"""Three runs of `member replace` move a cluster to a distant site under a real API server."""

import concurrent.futures
import contextlib
import itertools
import json
import ssl
import subprocess
import threading
import time
import urllib.error
import urllib.request

import pytest
from kit import APUSCTL, APUSUTL, Cluster, programs, relay, until
from kit.ports import free_ports

pytestmark = pytest.mark.extended

ROUND_TRIP = 0.06
MAPS = "/api/v1/namespaces/default/configmaps"


@contextlib.contextmanager
def running(command, **options):
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def two_sites(kind):
    """A cluster and three further hosts. All peer links are long, also those within a site."""
    with relay.relayed([kind] * 3, round_trip=ROUND_TRIP, spares=["far0", "far1", "far2"]) as cluster:
        yield cluster, cluster.former[:]


@contextlib.contextmanager
def api_server(members, folder):
    """Yields a function that sends a request. There is no watch cache, so each watch is one of the store."""
    (port,) = free_ports(1)
    subprocess.run(["openssl", "genrsa", "-out", folder / "key", "2048"], check=True)
    (folder / "tokens").write_text("secret,admin,admin,system:masters\n")
    command = [
        programs.find("kube-apiserver"), f"--etcd-servers={','.join(member.client_url for member in members)}",
        "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", f"--secure-port={port}",
        "--cert-dir=.", "--token-auth-file=tokens", "--service-cluster-ip-range=10.96.0.0/16", "--watch-cache=false",
        "--service-account-issuer=test", "--service-account-key-file=key", "--service-account-signing-key-file=key"]

    def request(path, body=None):
        headers = {"Authorization": "Bearer secret", "Content-Type": "application/json"}
        message = urllib.request.Request(f"https://127.0.0.1:{port}{path}", body and json.dumps(body).encode(), headers)
        return urllib.request.urlopen(message, timeout=90, context=ssl.create_default_context(cafile=folder / "apiserver.crt"))

    with open(folder / "apiserver.log", "w") as log, running(command, cwd=folder, stderr=log):
        until(lambda: request("/readyz") and request("/api/v1/namespaces/default"), 240, despite=OSError, interval=1)
        yield request


def write(request, done):
    acknowledged, failed, slowest = [], [], 0
    for number in itertools.count():
        if done.wait(0.05):
            break
        start = time.monotonic()
        try:
            acknowledged.append(json.load(request(MAPS, {"metadata": {"name": f"map-{number}"}}))["metadata"]["name"])
        except urllib.error.HTTPError as error:
            failed.append(json.load(error)["message"])
        slowest = max(slowest, time.monotonic() - start)
    print(f"{len(acknowledged)} writes, the slowest took {slowest:.1f} s; failed: {failed}")
    request(MAPS, {"metadata": {"name": "last"}})
    return acknowledged


def watch(request, version):
    """Resumes from the last version, as an informer does, but never lists again."""
    seen = []
    while True:
        for event in map(json.loads, request(f"{MAPS}?watch=1&resourceVersion={version}")):
            if event["type"] == "ERROR":
                print("the watch ended:", event["object"]["message"])
                assert event["object"]["code"] != 410, event
                break
            version = event["object"]["metadata"]["resourceVersion"]
            seen.append(event["object"]["metadata"]["name"])
            if seen[-1] == "last":
                return seen


def replace(cluster, old, new):
    cluster.ctl_despite(["unhealthy cluster"], "--command-timeout=15s", "member", "add", new.name, "--learner",
                        f"--peer-urls={new.peer_url}", timeout=60)
    cluster.members.append(new)
    new.state, new.initial_cluster = "existing", ",".join(f"{member.name}={member.peer_url}" for member in cluster.members)
    until(lambda: all(len(cluster.listed([member.endpoint])) == 4 for member in cluster.members[:3]), 60)
    new.start()
    subprocess.run([APUSCTL, f"--endpoints={old.endpoint}", "member", "replace", old.name, new.name], check=True, timeout=180)
    assert old.process.wait(60) == 0
    cluster.members.remove(old)


@pytest.mark.parametrize("kind", ["etcd35", "apus"])
def test_a_move_loses_no_write_lease_or_event(kind, tmp_path):
    done = threading.Event()
    with (concurrent.futures.ThreadPoolExecutor() as threads, two_sites(kind) as (cluster, far),
          api_server(cluster.members + far, tmp_path) as request):
        lease = cluster.ctl("lease", "grant", "10", check=True).stdout.split()[1]
        cluster.ctl("put", "leased", "alive", f"--lease={lease}", check=True)
        endpoints = ",".join(member.endpoint for member in cluster.members + far)
        with running([APUSCTL, f"--endpoints={endpoints}", "lease", "keep-alive", lease], stdout=subprocess.DEVNULL) as keeper:
            watcher = threads.submit(watch, request, json.load(request(MAPS))["metadata"]["resourceVersion"])
            writer = threads.submit(write, request, done)
            start = time.monotonic()
            for old, new in zip(cluster.members[:], far):
                replace(cluster, old, new)
            print(f"the move took {time.monotonic() - start:.0f} s")
            done.set()
            acknowledged, seen = writer.result(120), watcher.result(120)
            assert keeper.poll() is None and "alive" in cluster.ctl("get", "leased", check=True).stdout
        stored = sorted((each["metadata"] for each in json.load(request(MAPS))["items"]), key=lambda each: int(each["resourceVersion"]))
        assert seen == [each["name"] for each in stored]
        assert len(acknowledged) > 10 and set(acknowledged) <= set(seen)


def test_a_learner_gives_etcd_a_continuous_backup(tmp_path):
    with Cluster(["etcd35"]) as cluster:
        voter, target = cluster.members[0], f"file://{tmp_path}/backup"
        (tmp_path / "backup").mkdir()
        cluster.flags += [f"--backup-to={target}"]
        learner = cluster.add("apus", "far", learner=True)
        learner.wait_ready()
        until(lambda: learner.metric("apus_backup_restorable"), 120, interval=1)
        cluster.ctl("put", "archived", "yes", endpoints=[voter.endpoint], check=True)
        until(lambda: b"archived" in subprocess.check_output([APUSUTL, "backup", "log", target]), 60, interval=1)
        subprocess.run([APUSCTL, f"--endpoints={voter.endpoint}", "backup", "check"], check=True, timeout=120)
