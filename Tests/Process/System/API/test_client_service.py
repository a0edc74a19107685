"""EtcdClient's traits, and the service in Examples/Scheduler, built outside the checkout against a tag of the last commit."""

import contextlib
import itertools
import json
import re
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from kit import ROOT, Cluster, crashes, free_ports, poll, until
from kit.client import Client
from kit.local_cluster import ENVIRONMENT, LAUNCHER, fetch
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2, trace_service_pb2_grpc

from .importing import PAGES, blocks, released, unshared

pytestmark = pytest.mark.extended

# It stays, because the dependencies take minutes to compile. Most flags are those of scripts/test.
SCRATCH = ROOT / ".build-service"
COMPILER = ["-gnone", "-wmo", "-num-threads", "2", "-disable-batch-mode", "-no-emit-module-separately-wmo"]
TEST_TARGET = """
package.dependencies.append(.package(url: "https://github.com/apple/swift-distributed-tracing", from: "1.7.3"))
package.targets.append(.testTarget(name: "ClientIntegrationTests", dependencies: package.targets[0].dependencies + [
  .product(name: "ConfigurationTesting", package: "swift-configuration"),
  .product(name: "InMemoryTracing", package: "swift-distributed-tracing")]))
"""


@pytest.fixture(scope="module")
def swift(tmp_path_factory):
    """Builds the example and the Swift tests. Returns the options with which `swift` finds them."""
    folder = tmp_path_factory.mktemp("outside")
    package = shutil.copytree(ROOT / "Examples/Scheduler", folder / "scheduler", ignore=shutil.ignore_patterns(".*", "Package.resolved"))
    shutil.copytree(ROOT / "Tests/Programs/ClientIntegrationTests", package / "Tests/ClientIntegrationTests")
    dependency = next(block for block in blocks((PAGES / "GettingStarted.md").read_text(), "") if "traits" in block)
    manifest, count = re.subn(r'\.package\(\s*name: "apus"[^)]*\)', released(dependency.strip(), folder), (package / "Package.swift").read_text())
    assert count == 1
    (package / "Package.swift").write_text(manifest + TEST_TARGET)
    options = ["--package-path", package, "--scratch-path", SCRATCH, "--build-system", "native", *unshared(folder),
               *(word for flag in COMPILER for word in ("-Xswiftc", flag))]
    done = subprocess.run(["swift", "build", "--build-tests", *options], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          timeout=3000, check=False)
    assert done.returncode == 0, done.stdout[-6000:]
    assert not re.findall(r".*/(?:apus|scheduler)/\S+: warning: .*", done.stdout)
    return options


@contextlib.contextmanager
def launcher_run(*options, **variables):
    """Yields the endpoints of a temporary cluster. The launcher must succeed."""
    process = subprocess.Popen([LAUNCHER, "run", *options, "--", "sh", "-c", 'echo "$ETCDCTL_ENDPOINTS"; read _'], text=True,
                               env=ENVIRONMENT | variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    try:
        yield process.stdout.readline().strip().split(",")
    finally:
        errors = process.communicate("\n", timeout=120)[1]
        print(errors)
    crashes.check("the launcher", errors, process)
    assert process.returncode == 0 and "no fault was injected" not in errors


class Collector:
    """Keeps the trace, the parent and the name of each span that a member exports."""

    def __init__(self):
        self.address, self.spans = f"127.0.0.1:{free_ports(1)[0]}", set()
        self.server = grpc.server(ThreadPoolExecutor(2))
        trace_service_pb2_grpc.add_TraceServiceServicer_to_server(self, self.server)
        self.server.add_insecure_port(self.address)
        self.server.start()

    def close(self):
        self.server.stop(None).wait()

    def Export(self, request, _):
        self.spans.update((span.trace_id.hex(), span.parent_span_id.hex(), span.name)
                          for batch in request.resource_spans for scope in batch.scope_spans for span in scope.spans)
        return trace_service_pb2.ExportTraceServiceResponse()


class Copy:
    """A running copy of the example. All copies append to one log, which so has the order of their events."""

    def __init__(self, endpoints, log, ttl):
        self.port = free_ports(1)[0]
        self.address, self.process, self.log = f"127.0.0.1:{self.port}", None, log
        self.environment = {"ETCDCTL_ENDPOINTS": ",".join(endpoints), "HTTP_PORT": str(self.port), "LEASE_SECONDS": str(ttl)}

    def serves(self):
        """Starts it like a supervisor, because it exits if a fault keeps it from reading its settings."""
        if not self.process or self.process.poll() is not None:
            with self.log.open("a") as file:
                self.process = subprocess.Popen([SCRATCH / "debug/scheduler"], env=self.environment, stdout=file, stderr=file)
        return self.get("job")

    def get(self, path):
        return fetch(f"http://{self.address}/{path}")

    def shut_down(self, seconds):
        self.process.terminate()
        assert self.process.wait(seconds) == 0, self.log.read_text()[-3000:]


@pytest.fixture
def log(tmp_path):
    return tmp_path / "log"


@pytest.fixture
def start(swift, log):
    copies = []

    def start_copy(endpoints, ttl):
        copies.append(Copy(endpoints, log, ttl))
        until(copies[-1].serves, 90, "response", despite=OSError, interval=0.2)
        return copies[-1]

    yield start_copy
    for copy in copies:
        copy.process.kill()
        copy.process.wait()


def leaders(log):
    """The copies that have led, in order. Each must have ceased before the next began."""
    events = re.findall(r" info (\S+?) ?:\s.*(began|ceased) to lead", log.read_text())
    names = [name for name, _ in events[::2]]
    assert events == [(name, verb) for name in names for verb in ("began", "ceased")][:len(events)]
    return names


def test_the_traits(swift):
    with contextlib.closing(Collector()) as collector, launcher_run(
            ETCD_ENABLE_DISTRIBUTED_TRACING="true", ETCD_DISTRIBUTED_TRACING_ADDRESS=collector.address) as endpoints:
        done = subprocess.run(["env", f"ETCDCTL_ENDPOINTS={','.join(endpoints)}", "swift", "test", "--skip-build", *swift],
                              capture_output=True, text=True, timeout=600, check=False)
        assert done.returncode == 0, done.stdout[-6000:] + done.stderr[-3000:]
        calls = set(re.findall(r"^span (\S+) (\S+) (\S+)$", done.stdout, re.MULTILINE))
        assert len(calls) == 5
        until(lambda: calls <= collector.spans, 30, "span of a member below each call", details=lambda: calls - collector.spans)


def test_a_graceful_shutdown_hands_over_at_once(start, log):
    with launcher_run() as endpoints:
        first = start(endpoints, ttl=600)
        until(lambda: leaders(log), what="leader")
        second = start(endpoints, ttl=600)
        until(lambda: len(json.loads(second.get("copies"))) == 2, what="registration")
        first.shut_down(10)
        assert json.loads(second.get("copies")) == [second.address]
        until(lambda: leaders(log) == [first.address, second.address], what="second leader")


def test_a_leader_that_is_cut_off_ceases_first_and_can_shut_down(start, log):
    with Cluster() as cluster:
        hanging, healthy = cluster.followers()
        first = start([hanging.client_url], ttl=4)
        until(lambda: leaders(log), what="leader")
        second = start([healthy.client_url], ttl=600)
        hanging.signal(signal.SIGSTOP)
        until(lambda: leaders(log) == [first.address, second.address], what="second leader")
        assert first.get("job") == "back up everything"
        healthy.signal(signal.SIGSTOP)
        # Each of the two revocations waits for two seconds.
        for copy in (first, second):
            copy.shut_down(7)
        for member in (hanging, healthy):
            member.signal(signal.SIGCONT)


def test_two_copies_under_faults(start, log, api):
    """Each copy knows only one member, because faults would otherwise seldom cost it the leadership."""
    with launcher_run("--faults") as endpoints:
        copies = [start([endpoint], ttl=3) for endpoint in endpoints[:2]]
        clients = itertools.cycle([Client(api, endpoint.removeprefix("http://")) for endpoint in endpoints])
        numbers, served = itertools.count(1), set()

        def change_the_job():
            number = next(numbers)
            # The keys in between give a copy time to publish the first half, if it does that.
            keys = ["job/task", *(f"unused/{index}" for index in range(50)), "job/target"]
            puts = [{"request_put": {"key": f"scheduler/settings/{key}".encode(), "value": b"%d" % number}} for key in keys]
            next(clients).kv.Txn(api.rpc.TxnRequest(success=puts), timeout=1)
            return number

        def has_seen_enough():
            with contextlib.suppress(grpc.RpcError):
                change_the_job()
            served.update(copy.get("job") for copy in copies)
            return len(list(itertools.groupby(leaders(log)))) > 3 and len(served) > 50

        def both_follow_a_change():
            number = change_the_job()
            return poll(lambda: all(copy.get("job") == f"{number} {number}" for copy in copies), 3)

        until(has_seen_enough, 400, "three changes of the leader", interval=0.1, details=lambda: leaders(log))
        until(both_follow_a_change, 90, "newest job", despite=grpc.RpcError)
        for copy in copies:
            copy.shut_down(10)
    jobs = served | set(re.findall(r"the job is (.*)", log.read_text()))
    assert {job for job in jobs if not re.fullmatch(r"(\d+) \1|back up everything", job)} == set()
    assert len(leaders(log)) == log.read_text().count("ceased to lead")
