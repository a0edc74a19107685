"""A crash that no assertion notices fails its test, however the program was started."""

import contextlib
import os
import resource
import signal

import pytest
from Conformance.driver import Servers
from Faults.injectors import FaultCluster
from kit import Cluster, Crashed, crashes, example_hosts
from kit.local_cluster import Local
from kit.tcp_gateway import Gateway
from Procedures.deployment import Deployment


def test_in_the_fault_tests():
    with pytest.raises(Crashed, match="m1 ended with SIGSEGV"), FaultCluster(1) as cluster:
        member, = cluster.members
        member.stopped_on_purpose = True  # A scenario expects an exit after a disk error, but no crash.
        crashes.plant(member.process, signal.SIGSEGV)
        member.start()


def test_in_the_conformance_tests(api):
    with pytest.raises(Crashed), Servers(api, ("apus", "etcd35")) as servers:
        crashes.plant(servers.clusters["apus"].members[0].process)
    assert not servers.clusters["etcd35"].members[0].running


def test_under_the_supervisor_of_the_procedures():
    with pytest.raises(Crashed), Deployment("apus") as site:
        site.boot(member := site.host("m1"))
        site.expect(member, {})
        crashes.plant(member.process)
        site.expect(member, {})


def test_under_the_launcher():
    with pytest.raises(Crashed), contextlib.closing(Local(1)) as local:
        pid, = local.start().pids()
        resource.prlimit(pid, resource.RLIMIT_CORE, (0, 0))
        os.kill(pid, signal.SIGILL)
        local.wait_for("crash: SIGILL")


def test_in_the_gateway(tmp_path):
    with pytest.raises(Crashed), Gateway(tmp_path, "--endpoints=127.0.0.1:1") as gateway:
        crashes.plant(gateway.process)


@pytest.mark.skipif(not example_hosts.available(), reason="namespaces need root")
def test_on_an_example_host(tmp_path):
    with pytest.raises(Crashed, match="n1.journal"), example_hosts.Hosts(tmp_path) as hosts:
        hosts["n1"].run("""ulimit -c 0; echo ETCD_DATA_DIR=/var/lib/apus/n1 > /etc/default/apus; systemctl start apus
            kill -ILL $(cat /run/apus.pid); until grep -q SIGILL /run/journal; do sleep 0.1; done""")


@pytest.mark.parametrize("line", ["WARNING: ThreadSanitizer: data race (pid=7)", "==7==ERROR: AddressSanitizer: heap-use-after-free"])
def test_the_report_of_a_sanitizer_counts_as_a_crash(line):
    with pytest.raises(Crashed, match="Sanitizer"), Cluster(["apus"]) as cluster, cluster.members[0].log.open("a") as log:
        print(line, file=log)
