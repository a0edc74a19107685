"""apus-bench as a user has it: over TLS, with users, by the clock, and against servers that do not answer."""

import itertools
import json
import re
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from kit import Cluster, until
from kit.certificates import Authority
from kit.load import BENCH, NothingAnswered, bench


def run(*arguments):
    return subprocess.run([str(BENCH), *arguments, "--quiet"], capture_output=True, text=True, timeout=60, check=False)


@pytest.fixture(scope="module")
def member():
    with Cluster(("apus",)) as cluster:
        yield cluster.members[0]


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_certificates_and_users(kind, tmp_path):
    authority = Authority(tmp_path)
    authority.sign("server")
    authority.sign("client")
    flags = [*authority.server_flags("server"), "--client-cert-auth", "--trusted-ca-file", authority.root]
    with Cluster((kind,), client_scheme="https", flags=flags, ctl_flags=authority.ctl_flags("client")) as cluster:
        url, access = cluster.members[0].client_url, authority.ctl_flags("client")
        assert bench(url, "put", "--total", "10", *access)["results"]["put"]["count"] == 10
        # The certificate of a client alone asks for TLS too.
        assert run("put", "--total", "1", "-e", cluster.members[0].endpoint, *access).returncode == 0
        for command in (["user", "add", "root:word"], ["user", "grant-role", "root", "root"], ["auth", "enable"]):
            cluster.ctl(*command, check=True)
        user = ["--user", "root:word", "--target-leader"]
        assert bench(url, "put", "--total", "10", *access, *user)["results"]["put"]["count"] == 10
        # On a busy machine, a short load can end before its first response.
        seconds = (str(0.5 * 2**power) for power in itertools.count())
        watched = until(lambda: bench(url, "watch", "--watchers", "3", "-d", next(seconds), *access, *user), 60, despite=NothingAnswered)
        # Up to 16 puts are answered after the end.
        assert 0 <= watched["events"] - 3 * watched["results"]["put"]["count"] <= 48 and watched["watchers"] == 3

        for wrong, text in ((["--user", "root:no"], "authentication failed, invalid user ID or password"),
                            (["--user", "root"], "--user needs a password"),
                            ([], "permission denied")):
            done = run("put", "--total", "1", "-e", url, *access, *wrong)
            assert done.returncode != 0 and text in done.stdout + done.stderr, done
        for options in (["--insecure-skip-tls-verify"], []):
            done = run("put", "--total", "1", "-e", url, *options)
            assert done.returncode == 1 and "certificate" in done.stdout + done.stderr, done


@pytest.mark.alone
def test_a_stall_is_seen_by_every_call_that_was_due(member):
    """A fixed rate: the server stands still for half a second, and two slots could hide that from a hundred calls."""
    before = member.metric("etcd_mvcc_put_total")

    def stall():
        until(lambda: member.metric("etcd_mvcc_put_total") >= before + 100, what="load")
        member.process.send_signal(signal.SIGSTOP)
        time.sleep(0.5)
        member.process.send_signal(signal.SIGCONT)

    threading.Thread(target=stall).start()
    report = bench(member.endpoint, "put", "--rate", "200", "--streams=2", "-d", "2")
    row = report["results"]["put"]
    assert row["count"] + report["unanswered"] == 400
    # A quarter of all calls were due while it stood still.
    assert row["p90"] > 100_000 and row["max"] > 400_000, row


def test_every_call_that_was_due_is_sent(member):
    report = bench(member.endpoint, "put", "--rate", "2000", "--streams=64", "-d", "0.3", "--threads=2", "--connections=2")
    assert (report["results"]["put"]["count"], report["unanswered"]) == (600, 0)


def test_what_is_due_is_sent_even_after_the_end(member):
    """More than one slot can carry: all calls are made, and late ones do not count for the rate."""
    report = bench(member.endpoint, "put", "--rate", "8000", "--streams=1", "-d", "0.5")
    row = report["results"]["put"]
    assert row["count"] + report["unanswered"] == 4000
    assert row["per_second"] < 7000 and row["p50"] > 50_000, row


def test_totals_and_failures(member):
    assert bench(member.endpoint, "lease-grant", "--total", "57", "--streams=8", "--threads=2")["results"]["lease grant"]["count"] == 57
    assert re.search(r"^received bytes per call: \d+\.\d+$", run("put", "--total", "3", "-e", member.endpoint).stdout, re.MULTILINE)
    missing = run("put", "--total", "3", "--lease", "4711", "-e", member.endpoint, "--json")
    assert missing.returncode == 1
    assert json.loads(missing.stdout)["errors"] == {"etcdserver: requested lease not found": 3}
    nobody = run("put", "-e", "127.0.0.1:1")
    assert nobody.returncode == 1 and "connection refused" in nobody.stderr


def test_requests_above_a_mebibyte(member):
    """More than one write of the generator: the rest goes out without a word of the server."""
    assert bench(member.endpoint, "put", "--total", "10", "--streams=2", "--value-size", str(1 << 20))["results"]["put"]["count"] == 10


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_calls_larger_than_any_window(kind):
    """Requests and answers that are cut into frames, and wait for the other side's leave."""
    with Cluster((kind,)) as cluster:
        endpoint = cluster.members[0].endpoint
        put = bench(endpoint, "put", "--value-size", "1000000", "--total", "60", "--streams=12", "--connections=2",
                    "--key-space", "20", "--sequential")
        assert put["results"]["put"]["count"] == 60 and not put["errors"], put
        read = bench(endpoint, "range", "--span", "20", "--key-space", "20", "--total", "20", "--streams=10")
        # 20 MB each: windows of 16 MiB for a stream, and of 256 MiB for all, are used up and opened again.
        assert read["results"]["range"]["count"] == 20 and not read["errors"], read


def test_two_clusters_in_one_table(member):
    with Cluster(("etcd35",)) as other:
        words = ["compare", "-e", member.endpoint, "--against", other.endpoints[0], "--key-space=200", "--rounds=1", "-d", "0.3"]
        other.ctl("put", "apus-bench/mine", "kept", check=True)
        refused = run(*words)
        assert refused.returncode == 1 and "another --prefix" in refused.stderr
        done = run(*words, "--prefix=free/")
        assert done.returncode == 0 and "error" not in done.stdout, done.stdout + done.stderr
        ours, theirs, ratio = re.search(r"^put, 1 x 1 +([\d,]+) +([\d,]+) +([\d.]+)x", done.stdout, re.MULTILINE).groups()
        # The rates are rounded to whole numbers, and the ratio to hundredths. On a busy disk, either rate can be tiny.
        ours, theirs = (int(rate.replace(",", "")) for rate in (ours, theirs))
        assert (float(ratio) - 0.005) * (theirs - 0.5) <= ours + 0.5 and (float(ratio) + 0.005) * (theirs + 0.5) >= ours - 0.5
        assert other.ctl("get", "", "--prefix").stdout == "apus-bench/mine\nkept\n"
        assert other.ctl("lease", "list").stdout == "found 0 leases\n"


def test_an_interrupted_load_is_reported(member):
    with subprocess.Popen([BENCH, "put", "-e", member.endpoint, "--rate=100", "--streams=50", "--duration=50", "--json"],
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE) as load:
        load.stderr.readline()
        load.send_signal(signal.SIGINT)
        report = json.loads(load.stdout.read())
    assert report["seconds"] < 40 and report["results"]["put"]["count"] == pytest.approx(100 * report["seconds"], abs=2)


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_the_traffic_of_kubernetes(kind):
    with Cluster((kind,)) as cluster:
        report = bench(cluster.endpoints[0], "kubernetes", "--nodes=3000", "--api-servers=2", "--duration=1", "--compaction-interval=0")
        counts = {name: result["count"] for name, result in report["results"].items()}
        assert not report["errors"] and counts["txn"] == report["revisions"] == counts["event"] / 2
        assert 0.85 < counts["txn"] / counts["all"] < 0.98
        rows = json.loads(cluster.ctl("get", "--prefix", "bench/registry/", "-w", "json", check=True).stdout)["kvs"]
        assert {len(row["value"]) for row in rows} == {668, 4000}, "500 and 3,000 bytes in base64"


@pytest.mark.extended
def test_kubernetes_traffic_is_reported_although_the_cluster_is_gone():
    with Cluster(("apus",)) as cluster, ThreadPoolExecutor() as pool:
        member = cluster.leader()
        running = pool.submit(run, "kubernetes", "--nodes=3000", "--api-servers=1", "--duration=10", "--json", "-e", member.endpoint)
        until(lambda: member.status()["header"]["revision"] > 200, 20)
        member.kill()
        result = running.result()
        report = json.loads(result.stdout)
        assert result.returncode == 1 and report["results"]["txn"]["count"] > 0 and "revisions" not in report
        assert any("could not check" in error for error in report["errors"])
