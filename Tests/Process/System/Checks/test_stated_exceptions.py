"""The comparisons with etcd excuse what the manual states, and nothing else."""

from collections import Counter
from dataclasses import replace
from unittest.mock import Mock

import pytest
from kit.contest import EXCEPTION
from Places import comparison as places
from Places.place import Client, Host, Place
from Places.verdict import Record, Records
from Procedures import comparison as procedures
from Procedures import exception as standby
from Procedures.deployment import Failure, WrongData
from Procedures.plans import parse
from Release import results

THIN_LINKS = Place((Host(0.5, 0, 0),) * 3, (Client("agent", ("put", "get"), 1),), "burst", election_timeout=0.3, peer_bandwidth=1_000_000)
RESTORE = "restore_one:others=running,token=same"
STANDBY_LINE = f"{standby.STANDBY}: {standby.REASON}"


def record(put, get=0.1, failures=0, is_wronged=False):
    return Record(Counter(["put: refused"] * failures), {"put": [put], "get": [get]}, is_wronged)


@pytest.mark.parametrize(("place", "etcd", "apus", "verdict"), [
    ({}, {}, {}, EXCEPTION),
    ({}, {}, {"agent": record(0.5)}, places.PASSED),
    ({"event": "stall"}, {}, {}, places.FAILED),
    ({"peer_bandwidth": 10_000_000}, {}, {}, places.FAILED),
    ({"election_timeout": 1}, {}, {}, places.FAILED),
    ({}, {"burst": record(5, failures=1)}, {}, places.FAILED),
    ({}, {}, {"agent": record(4)}, places.FAILED),
    ({}, {}, {"agent": record(2, get=2)}, places.FAILED),
    ({}, {}, {"agent": record(2, failures=1)}, places.FAILED),
    ({}, {}, {"latecomer": record(2)}, places.FAILED),
    ({}, {}, {"supervisor": record(0.5, failures=1, is_wronged=True)}, places.FAILED),
    ({}, {"agent": record(0.5, failures=1)}, {"agent": record(2, failures=1, is_wronged=True)}, places.FAILED)])
def test_a_burst_on_thin_links(monkeypatch, tmp_path, place, etcd, apus, verdict):
    usual = {name: record(0.5) for name in ("agent", "burst", "latecomer", "supervisor")}
    records = {"etcd35": usual | {"burst": record(5, failures=2)} | etcd, "apus": usual | {"agent": record(2)} | apus}
    monkeypatch.setattr(places, "run", lambda _, kind, *__: Records(records[kind]))
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    found, text = places.compare("seed 1", replace(THIN_LINKS, **place))
    assert found == verdict
    assert bool(results.EXCEPTIONS.search(text)) == (verdict == EXCEPTION)


def failed(step=RESTORE, log=STANDBY_LINE, served=None, lost=(), failure=Failure):
    """The outcome of a step that has failed. `served` is what a read gives once the old quorum is gone."""
    member = Mock(log_since_start=lambda: log)
    site = Mock(members=[member], supervised=[], data={"key": "value"}, lost_keys=lambda: set(lost))
    site.retry.side_effect = [site.data if served is None else served]
    return procedures.examine(site, 1, parse(f"found {step}")[1], failure("no write is accepted"))


def verdict_of(etcd, *apus):
    rounds = iter(apus)
    return procedures.judge("plan", lambda kind: next(rounds, apus[-1]) if kind == "apus" else etcd)[0]


@pytest.mark.parametrize("etcd", [procedures.Outcome(2), procedures.Outcome(1, "down")])
def test_a_standby_beside_the_old_quorum_is_an_exception_however_etcd_fares(etcd):
    assert verdict_of(etcd, failed()) == EXCEPTION


@pytest.mark.parametrize("change", [
    {"step": "restore_one:others=down"}, {"step": "restore_one:others=running,token=new"}, {"step": "force:others=running"},
    {"log": f"{standby.STANDBY} because its store is damaged"}, {"served": Failure("it does not resume")},
    {"served": {}}, {"lost": ["key"]}, {"failure": WrongData}], ids=str)
def test_any_other_failure_in_any_round_counts(change):
    assert verdict_of(procedures.Outcome(2), failed(), failed(**change)) == procedures.ONLY_ETCD
