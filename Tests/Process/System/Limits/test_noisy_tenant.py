"""Two real API servers share a cluster under the manual's limits, and one tenant writes far more than its rate.

With `-s`, the test prints the neighbour's latency. It does not assert it, because all processes share the machine's CPUs.
"""

import concurrent.futures
import contextlib
import http.client
import itertools
import json
import ssl
import statistics
import subprocess
import threading
import time

import pytest
from kit import Cluster, free_ports, programs, until

from .tenants import apusctl, rows

pytestmark = [pytest.mark.extended, pytest.mark.alone]

RATE, BURST_SECONDS = 200_000, 30
BUNDLE_OBJECTS, RUNAWAY_WRITERS = 100, 16
MAPS = "/api/v1/namespaces/default/configmaps"
LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-scheduler"


class Tenant:
    """An API server on loopback. Its processes end with `stack`."""

    def __init__(self, name, cluster, folder, stack):
        self.folder, self.stack, self.local = folder / name, stack, threading.local()
        self.port, = free_ports(1)
        self.folder.mkdir()
        apusctl(cluster, "quota", "set", f"/{name}/", "--bytes=400MB", f"--write-rate={RATE}")
        subprocess.run(["openssl", "genrsa", "-out", self.folder / "key", "2048"], check=True, capture_output=True)
        (self.folder / "tokens").write_text("token,admin,admin,system:masters\n")
        self.start("kube-apiserver", "--etcd-servers=" + ",".join(member.client_url for member in cluster.members), f"--etcd-prefix=/{name}",
                   "--etcd-compaction-interval=0", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
                   f"--secure-port={self.port}", "--cert-dir=.", "--token-auth-file=tokens", "--service-cluster-ip-range=10.96.0.0/16",
                   "--service-account-issuer=https://localhost", "--service-account-key-file=key", "--service-account-signing-key-file=key")
        for path in ("/readyz", "/api/v1/namespaces/default"):
            self.wait_for(path)

    def start(self, program, *flags):
        with (self.folder / f"{program}.log").open("w") as log:
            process = self.stack.enter_context(subprocess.Popen([programs.find(program), *flags], cwd=self.folder, stderr=log))
        self.stack.callback(process.kill)
        return process

    def start_scheduler(self):
        """It renews its leadership every 2 s, and exits after 10 s without success."""
        (self.folder / "config").write_text(json.dumps({
            "clusters": [{"name": "own", "cluster": {"server": f"https://127.0.0.1:{self.port}", "certificate-authority": "apiserver.crt"}}],
            "users": [{"name": "own", "user": {"token": "token"}}],
            "contexts": [{"name": "own", "context": {"cluster": "own", "user": "own"}}], "current-context": "own"}))
        process = self.start("kube-scheduler", "--kubeconfig=config", "--secure-port=0")
        self.wait_for(LEASE)
        return process

    def wait_for(self, path):
        until(lambda: self.request("GET", path), 180, path, despite=(OSError, AssertionError), interval=0.5)

    def request(self, method, path, body=None):
        """Never retries. Each thread keeps its connection while it works."""
        connection = vars(self.local).pop("connection", None) or http.client.HTTPSConnection(
            "127.0.0.1", self.port, timeout=70, context=ssl.create_default_context(cafile=self.folder / "apiserver.crt"))
        connection.request(method, path, body and json.dumps(body), {"Authorization": "Bearer token", "Content-Type": "application/json"})
        response = connection.getresponse()
        text = response.read()
        assert response.status < 300, text
        self.local.connection = connection
        return text

    def write(self, name, size, exists=False):
        """Returns the latency in seconds."""
        start = time.monotonic()
        body = {"metadata": {"name": name}, "data": {"content": str(start).ljust(size)}}
        self.request(*(("PUT", f"{MAPS}/{name}") if exists else ("POST", MAPS)), body)
        return time.monotonic() - start

    def probe(self, seconds, is_done=lambda: True):
        latencies, end = [], time.monotonic() + seconds
        while time.monotonic() < end or not is_done():
            latencies.append(self.write("probe", 1000, exists=True))
            time.sleep(0.02)
        return latencies


def test_a_noisy_tenant_keeps_its_leader_and_fails_no_write(tmp_path):
    with Cluster(flags=["--auto-compaction-retention=5m"]) as cluster, contextlib.ExitStack() as stack:
        red, blue = (Tenant(name, cluster, tmp_path, stack) for name in ("red", "blue"))
        scheduler, stop = red.start_scheduler(), threading.Event()
        blue.write("probe", 1000)
        blue.probe(5)
        usual = blue.probe(15)

        def stored():
            row = rows(cluster, "usage")[b"/red/"]
            return row["live_bytes"] + row["history_bytes"]

        def install():
            with concurrent.futures.ThreadPoolExecutor(8) as installers:
                list(installers.map(lambda number: red.write(f"bundle-{number}", 60_000), range(BUNDLE_OBJECTS)))
            return time.monotonic() - start

        def run_away(name):
            red.write(name, 10_000)
            while not stop.is_set():
                red.write(name, 10_000, exists=True)

        def longest_renewal_gap():
            seen = {}
            while not stop.wait(0.25):
                seen.setdefault(json.loads(red.request("GET", LEASE))["spec"]["renewTime"], time.monotonic())
            return max(later - earlier for earlier, later in itertools.pairwise([*seen.values(), time.monotonic()]))

        before, start = stored(), time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(RUNAWAY_WRITERS + 2) as pool:
            try:
                gap = pool.submit(longest_renewal_gap)
                bundle = pool.submit(install)
                writers = [pool.submit(run_away, f"busy-{number}") for number in range(RUNAWAY_WRITERS)]
                burst, throttled = blue.probe(8), blue.probe(22, bundle.done)
            finally:
                stop.set()
        written, seconds = stored() - before, time.monotonic() - start
        usual += blue.probe(15)
        for writer in writers:
            writer.result()

        usual_p99, beside_p99, throttled_p99 = (statistics.quantiles(each, n=100)[98] * 1000 for each in (usual, burst + throttled, throttled))
        print(f"\nred: bundle installed in {bundle.result():.0f} s, {written / 1e6:.1f} MB written in {seconds:.0f} s, no write failed, "
              f"at most {gap.result():.1f} s between renewals\nblue: p99 of {usual_p99:.1f} ms usually, {beside_p99:.1f} ms beside red, "
              f"and {throttled_p99:.1f} ms after red's burst")
        assert scheduler.poll() is None and gap.result() < 5
        assert RATE * seconds < written < RATE * (seconds + BURST_SECONDS + 20)
