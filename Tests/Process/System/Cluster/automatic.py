"""What tests do to members with --membership=auto, and what they wait for."""

import contextlib
import shutil
import subprocess
import urllib.error
import urllib.request

from kit import Cluster, until

# Every step of a replacement takes some election timeouts.
QUICK = ["--heartbeat-interval=50", "--election-timeout=500"]
AUTO = ["--membership=auto", *QUICK]
PATIENCE = 90


def page(member, path):
    try:
        with urllib.request.urlopen(member.client_url + path, timeout=20) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def eventually(condition, what):
    # A member closes its ports for a moment when it begins or ends to be one.
    return until(condition, PATIENCE, what, despite=(OSError, AssertionError, subprocess.TimeoutExpired))


def waits(member, reason):
    eventually(lambda: f'apus_autopilot_waiting{{reason="{reason}"}} 1' in member.metrics(), f"wait of {member.name} for {reason}")


def ends(member):
    assert member.process.wait(PATIENCE) == 0 and "run member add" in member.log_since_start()


def settles(cluster, voters, learners=()):
    """Waits until exactly these members run and all of them know it. Returns their IDs by name."""
    expected = {member.name: False for member in voters} | {member.name: True for member in learners}

    def ids():
        lists = [cluster.listed([member.endpoint]) for member in voters]
        running = {member.name: member.status() for member in (*voters, *learners)}
        found = {name: status["header"]["member_id"] for name, status in running.items() if status}
        return all({name: each.get("isLearner", False) for name, each in listed.items() if each.get("clientURLs")} == expected
                   and {name: each["ID"] for name, each in listed.items()} == found for listed in lists) and found

    return eventually(ids, f"membership {expected}")


def put(cluster, member, key):
    eventually(lambda: cluster.ctl("put", key, "kept", endpoints=[member.endpoint], check=True), "put")


def has(cluster, member, key):
    done = eventually(lambda: cluster.ctl("get", key, "--print-value-only", endpoints=[member.endpoint], check=True), "get")
    return done.stdout == "kept\n"


def lose_disk(*members):
    for member in members:
        member.kill()
        shutil.rmtree(member.data)


def restart(member, *flags):
    member.stop()
    member.flags = list(flags)
    return member.start()


def newcomer(cluster, name, kind="apus"):
    """A member whose --initial-cluster lists all members so far, and itself."""
    member = cluster.new_member(kind, name)
    cluster.members.append(member)
    member.initial_cluster = ",".join(f"{each.name}={each.peer_url}" for each in cluster.members)
    return member


def leads(member):
    eventually(lambda: member.metric("etcd_server_is_leader") == 1, f"leadership of {member.name}")


@contextlib.contextmanager
def unstarted(*arguments, **settings):
    cluster = Cluster(*arguments, **settings)
    try:
        yield cluster
    finally:
        cluster.__exit__()
