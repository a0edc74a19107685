"""`apusctl events` and `apusctl history`."""

import json
import re
import signal
import subprocess

import pytest
from kit import APUSCTL, Cluster, protos, until
from kit.swaps import rpc
from kit.users import ROOT, enable, post


def ctl(cluster, *words):
    done = subprocess.run([APUSCTL, "--endpoints", ",".join(cluster.endpoints), *words], capture_output=True, text=True, timeout=60, check=False)
    return done.returncode, done.stdout, done.stderr


def wait_for(cluster, *patterns):
    until(lambda: all(re.search(pattern, ctl(cluster, "events")[1]) for pattern in patterns), 60, f"events {patterns}",
          details=lambda: ctl(cluster, "events"))


def test_an_election_has_its_cause_its_votes_and_its_pause():
    with Cluster() as cluster:
        cluster.ctl("put", "private-key", "v", check=True)
        old = cluster.leader()
        old.signal(signal.SIGSTOP)
        wait_for(cluster, rf"leads in term \d+, elected by m\d, m\d, after {old.name} was silent for", "votes for m", "commits again after")
        code, output, errors = ctl(cluster, "events", "-w", "json")
        events = [json.loads(line) for line in output.splitlines()]
        assert code == 0 and f"{old.name} did not answer" in errors and "own clock" in errors and "private-key" not in output
        assert [event["time_us"] for event in events] == sorted(event["time_us"] for event in events)
        assert max(event.get("pause_us", 0) for event in events) >= 1_000_000
        by_name = {member.name: member for member in cluster.members}
        # At the start, the log may have an ID where apusctl shows the name.
        for event in filter(lambda event: " after " in event["text"], events):
            by_name[event["member"]].wait_log(event["text"])

        old.signal(signal.SIGCONT)
        wait_for(cluster, rf"{old.name}  did not run for", rf"{old.name}  steps down, because {old.name} did not run")
        cluster.move_leader(old)
        wait_for(cluster, f"handed over to {old.name} at an operator's request")
        old.kill()
        wait_for(cluster, f"after {old.name} closed its connections", f"lost its connection to {old.name}")
        old.start()
        wait_for(cluster, f"has brought {old.name} up to date")


def test_new_events_are_followed_once_and_need_a_login(tmp_path):
    with Cluster(("apus",), ["--bcrypt-cost=4"]) as cluster:
        member, output = cluster.members[0], tmp_path / "events"
        with output.open("w") as file, subprocess.Popen([APUSCTL, "--endpoints", member.endpoint, "events", "-f"], stdout=file) as follower:
            try:
                until(lambda: "leads in term" in output.read_text(), 60)
                cluster.add("apus", "late", learner=True).wait_ready()
                for action, text in (("ACTIVATE", "alarm raised"), ("DEACTIVATE", "alarm cleared")):
                    rpc(member, "Maintenance.Alarm", protos.load().rpc.AlarmRequest(action=action, alarm="NOSPACE"))
                    until(lambda text=text: f"sees the NOSPACE {text}" in output.read_text(), 60, text, details=output.read_text)
            finally:
                follower.kill()
        assert output.read_text().count("leads in term") == 1
        wait_for(cluster, "m1    adds late as a learner", "late  follows m1")
        enable(cluster, endpoints=[member.endpoint])
        assert "user name is empty" in post(member, "apus/events")["message"]
        assert "leads in term" in ctl(cluster, *ROOT, "events")[1]


def test_etcd_is_named_as_a_member_without_events():
    with Cluster(("apus", "etcd35")) as cluster:
        code, output, errors = ctl(cluster, "events")
        assert code == 0 and "m1  starts" in output and "m2 keeps no events" in errors


@pytest.mark.parametrize("kind", ["apus", "etcd35"])
def test_the_history_of_a_key(kind):
    with Cluster((kind,)) as cluster:
        def history(*flags):
            code, output, errors = ctl(cluster, "history", "k", *flags)
            assert code == 0, errors
            return re.sub(r", \d+ B.*", "", output).splitlines()

        assert history() == ["The key does not exist, and was not deleted since the last compaction."]
        for value in ("one\x1b", '{"a":1,"b":2}', '{"a":1,"b":3}'):
            cluster.ctl("put", "k", value, check=True)
        newest = ["revision 4: version 3", "  {", '    "a": 1,', '-   "b": 2', '+   "b": 3', "  }"]
        assert history("--limit=1") == [*newest, "For earlier revisions, add --rev 3."]
        assert history("--rev=2") == ["revision 2: version 1", r"+ one\x1b", "The key was created at revision 2. If it was deleted before that, --rev 1 shows more."]
        cluster.ctl("del", "k", check=True)
        cluster.ctl("compact", "3", check=True)
        lines = history()
        assert lines[:7] == ["revision 5: deleted", *newest] and lines[-1] == "Earlier revisions have been compacted."
        assert [json.loads(line)["revision"] for line in history("-w", "json")] == [5, 4, 3]
