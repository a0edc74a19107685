"""The suite's own checks can fail, and its places are as slow as they claim."""

import os
import socket
from collections import Counter
from types import SimpleNamespace

import pytest
from kit.link import caller

from .comparison import FAILED, NOT_JUDGED, PASSED, PROCESSES, judge, report, run, verdict_of
from .place import EVENTS, Client, Host, Place, draw
from .verdict import Record, Records, payers


def record(*puts, failures=0, **others):
    return Record(Counter(["put: refused"] * failures), {"put": puts, **others})


@pytest.mark.parametrize(("etcd", "apus", "pays"), [
    (record(0.1), record(0.219), False),
    (record(0.1), record(0.221), True),
    (record(0.1), record(9, *[0.1] * 9), False),
    (record(0.1), record(9, 9, *[0.1] * 8), True),
    (record(9, *[0.1] * 9), record(9, *[0.1] * 8), False),
    (record(1, *[0.1] * 9), record(9, *[0.1] * 8), True),
    (record(9, *[0.1] * 9), record(9, 9, *[0.1] * 8), True),
    (record(2, *[0.01] * 999), record(*[3] * 9), True),
    (record(0.1), record(0.1, failures=1), True),
    (record(0.1, failures=1), record(9, failures=5), False),
    (record(0.1, list=[1]), record(*[0.1] * 99, list=[3]), True),
    (record(0.1), Record(), True)])
def test_the_rule(etcd, apus, pays):
    assert apus.is_worse_than(etcd) == pays


def test_one_client_neither_excuses_nor_hides_another():
    etcd = {"a": record(1, failures=1), "b": record(*[9] * 99), "c": record(0.01)}
    apus = {"a": record(1), "b": record(*[0.01] * 99), "c": record(1)}
    assert payers(Records(apus), Records(etcd)) == {"c"}


def test_a_busy_machine_excuses_only_small_delays():
    apus = Records({"small": record(0.1), "large": record(1), "failed": record(0.01, failures=1)}, lag=0.02)
    etcd = {name: record(0.01) for name in apus}
    assert payers(apus, Records(etcd, lag=0.02)) == {"large", "failed"}
    assert payers(apus, Records(etcd, lag=0.002)) == {"small", "large", "failed"}


# Each character is a round, and names the client that fails in it.
@pytest.mark.parametrize(("etcd", "apus", "lost"), [
    (".", ".", []), ("a", "a", []), ("..", "aa", ["a"]), ("...", "a.a", ["a"]), ("...", "a..", []), ("...", "ab.", []),
    (".a", "a.", []), (".a.", "aaa", ["a"])])
def test_the_same_client_must_pay_again(etcd, apus, lost):
    rounds = {"etcd35": list(etcd), "apus": list(apus)}

    def scripted(kind):
        failing = rounds[kind].pop(0)
        return Records({name: record(1, failures=name == failing) for name in "ab"})

    contest = judge(scripted)
    assert contest.lost == lost
    assert ("a PAYS" in report(contest, is_verbose=False)) == bool(lost)
    assert not any(rounds.values())


def test_a_wrong_result_gets_no_second_round_even_if_etcd_fails_too():
    def scripted(_):
        wronged = record(1)
        wronged.wrong("m1 exited")
        return Records({"a": wronged})

    contest = judge(scripted)
    assert contest.lost == ["a"] and len(contest.outcomes) == 1
    assert "m1 exited" in report(contest, is_verbose=False)


@pytest.mark.parametrize(("lag", "latency", "verdict"), [(0.02, 0.1, PASSED), (0.02, 5, FAILED), (0.76, 5, NOT_JUDGED), (0.76, 0.1, NOT_JUDGED)])
def test_a_machine_that_is_too_busy_passes_no_place(lag, latency, verdict):
    assert verdict_of(judge(lambda kind: Records({"a": record(latency if kind == "apus" else 0.1)}, lag))) == verdict


def test_a_hundred_seeds_reach_everything():
    places = [draw(seed) for seed in range(1, 101)]
    clients = [client for place in places for client in place.clients]
    assert {place.event for place in places} == {*EVENTS, "bulk"}
    assert {place.peer_bandwidth for place in places} == {None, 1_000_000, 10_000_000}
    assert {client.count for client in clients} == {1, 50, 100, 200}
    assert {(client.habits[0], client.is_json) for client in clients} >= {
        ("pause", False), *((habit, is_json) for habit in ("load", "subscribe", "lease") for is_json in (False, True))}


def test_a_caller_is_found_without_a_header():
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()) as client:
        transport = SimpleNamespace(get_extra_info={"peername": client.getsockname(), "sockname": listener.getsockname()}.get)
        assert caller(transport, [os.getppid(), os.getpid()]) == os.getpid()


def test_all_kinds_of_client_work_behind_the_proxy(tmp_path):
    """A client that the suite itself breaks would fail on etcd too, and so be excused."""
    clients = (Client("json", ("put", "get", "watch", "lease"), 0, is_json=True), Client("sleeper", ("pause",), 0),
               Client("fleet", ("load", "subscribe"), 0, size=100_000, count=3))
    place = Place((Host(0, 0, 0),), clients, "bulk", strength=0.05, has_proxy=True)
    records = run(place, "etcd35", PROCESSES.Barrier(1), tmp_path)
    assert not {name: str(each) for name, each in records.items() if each.failures}
    assert records["json"].latencies.keys() == {"put", "get", "event", "renewal"}
    assert [len(times) for times in records["fleet"].latencies.values()] == [3, 3]
    assert min(records["sleeper"].latencies["get"]) > 2


def test_clients_notice_disks_distances_links_and_a_dead_member(tmp_path):
    clients = (Client("writer", ("put",), 1), Client("lister", ("list",), 1, bandwidth=100_000),
               Client("stranded", ("watch", "lease"), 0))
    place = Place((Host(sync=0.2, distance=0.05, spike=0),) * 3, clients, "dead_leader", list_size=100_000)
    records = run(place, "apus", PROCESSES.Barrier(1), tmp_path)
    assert min(records["writer"].latencies["put"]) >= 0.3
    assert min(records["lister"].latencies["list"]) >= 0.9
    assert {text.partition(":")[0] for text in records["stranded"].failures} == {"watch", "lease"}
