"""Recognises the stated exception that random places can meet."""

from .verdict import Record, noise, p90, payers

STATEMENT = "a burst that fills the peer links delays other clients' writes (docs/known-problems.md)"
# The page states about 2 s at 1 MB/s. An event counts from the start of its put, so it is delayed too.
BANDWIDTH, DELAY_MAX, DELAYED = 1_000_000, 3, ("put", "event")


def is_met(place, contest):
    """Whether the exception explains every round of every client that Apus has lost."""
    if place.event != "burst" or place.peer_bandwidth != BANDWIDTH or place.hosts[0].sync <= place.election_timeout:
        return False
    # The others are the burst itself, and the latecomer that begins after it.
    bystanders = {client.name for client in place.clients}
    return (bystanders.issuperset(contest.lost) and all(has_right_data(apus) for _, apus in contest.outcomes)
            and all(fails_most(etcd["burst"]) and is_only_delayed(apus.get(name, Record()), etcd[name], noise(etcd, apus))
                    for etcd, apus in contest.outcomes for name in payers(apus, etcd).intersection(contest.lost)))


def has_right_data(records):
    """The supervisor reads all acknowledged puts back, so its failure could hide a loss."""
    return not records["supervisor"].failures and not any(record.is_wronged for record in records.values())


def fails_most(record):
    return record.failures.total() > len(record.latencies.get("put", ()))


def is_only_delayed(apus, etcd, allowed_noise):
    excused = {kind for kind, times in apus.latencies.items() if kind in DELAYED and p90(times) <= DELAY_MAX}
    rest = Record(latencies={kind: times for kind, times in etcd.latencies.items() if kind not in excused})
    return not apus.is_worse_than(rest, allowed_noise)
