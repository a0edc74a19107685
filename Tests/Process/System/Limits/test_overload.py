"""Overload and disks that hang slow a member down, and never stop it."""

import urllib.error
import urllib.request

import grpc
from kit import Cluster, open_channel, shims, until
from kit.haproxy import haproxy

SMALL_BUDGET = f"--memory-budget={64 << 20}"
LARGE = b"v" * 1_000_000


class HangingCluster(Cluster):
    """Members whose syncs can be made to hang."""

    def start(self):
        shim = shims.build("hanging_sync", self.folder)
        for member in self.members:
            member.hang = self.folder / f"{member.name}.hang"
            member.environment = {"LD_PRELOAD": str(shim), "HANGING_SYNC": str(member.hang)}
        return super().start()


def status(member, path):
    try:
        with urllib.request.urlopen(member.client_url + path, timeout=60) as response:
            return response.status
    except urllib.error.HTTPError as error:
        return error.code


def test_large_puts_wait_for_memory(api):
    with Cluster(("apus",), flags=[SMALL_BUDGET]) as cluster, open_channel(cluster.endpoints[0]) as channel:
        calls = [api.grpc.KVStub(channel).Put.future(api.rpc.PutRequest(key=b"k", value=LARGE), timeout=120) for _ in range(64)]
        assert [call.code() for call in calls] == [grpc.StatusCode.OK] * 64


def test_large_puts_through_a_proxy_that_forwards_frames_in_order(api):
    with (Cluster(("apus",), flags=[SMALL_BUDGET]) as cluster, haproxy(cluster.members[0].client_port) as port,
          open_channel(f"127.0.0.1:{port}") as channel):
        calls = [api.grpc.KVStub(channel).Put.future(api.rpc.PutRequest(key=b"k", value=LARGE), timeout=60) for _ in range(50)]
        assert [call.code() for call in calls] == [grpc.StatusCode.OK] * 50
        until(lambda: cluster.members[0].metric("apus_memory_budget_used_bytes") == 0)


def test_a_burst_of_puts_that_fit_the_first_window_waits_for_memory(api):
    with HangingCluster(("apus",), flags=[SMALL_BUDGET]) as cluster, open_channel(cluster.endpoints[0]) as channel:
        (member,) = cluster.members
        member.hang.symlink_to("/")
        request = api.rpc.PutRequest(key=b"k", value=b"v" * 60_000)
        calls = [api.grpc.KVStub(channel).Put.future(request, timeout=120) for _ in range(500)]
        until(lambda: member.metric('grpc_server_started_total{grpc_method="Put"') == len(calls))
        member.hang.unlink()
        assert {call.code() for call in calls} == {grpc.StatusCode.OK}


def test_a_leader_whose_store_hangs_takes_no_more_and_gives_way(api):
    with HangingCluster(flags=[SMALL_BUDGET]) as cluster:
        member, other = cluster.leader(), cluster.followers()[0]
        member.hang.symlink_to("store.lmdb")
        with open_channel(member.endpoint) as channel:
            def put():
                return api.grpc.KVStub(channel).Put.future(api.rpc.PutRequest(key=b"k", value=LARGE), timeout=60).exception() is None
            assert not all(put() for _ in range(50)), "32 MiB may wait for the disk"
            until(lambda: status(member, "/health") == 503, 60)
            assert (status(member, "/readyz"), status(member, "/livez")) == (503, 200)
            until(lambda: cluster.leader() is not member and status(other, "/health") == 200, 60)
            member.hang.unlink()
            until(lambda: put() and status(member, "/health") == 200, 60)


def test_reads_at_a_follower_whose_disk_hangs_time_out(api):
    with HangingCluster() as cluster:
        leader, member = cluster.leader(), cluster.followers()[0]
        member.hang.symlink_to("/")
        cluster.ctl("put", "k", "v", endpoints=[leader.endpoint], check=True)
        # It serves from memory for one request timeout.
        until(lambda: cluster.ctl("--command-timeout=2s", "get", "k", endpoints=[member.endpoint]).returncode, 30, interval=1)
        with open_channel(member.endpoint) as channel:
            read = api.grpc.KVStub(channel).Range.future(api.rpc.RangeRequest(key=b"k"), timeout=60)
            assert status(member, "/health") == 503
            assert read.details().startswith("etcdserver: request timed out")
        member.hang.unlink()
        until(lambda: status(member, "/health") == 200, 60)
