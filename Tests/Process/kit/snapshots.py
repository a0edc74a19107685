"""Fills a cluster, restores its snapshot, and reads what a cluster holds."""

import json
import subprocess

from .client import put_each
from .cluster import Cluster
from .paths import APUSUTL


def run(program, *arguments, cwd=None):
    """What scripts see: exit code, standard output, the last line of standard error."""
    done = subprocess.run([str(program), *map(str, arguments)], capture_output=True, text=True, timeout=60,
                          cwd=cwd, check=False)
    return done.returncode, done.stdout, (done.stderr.splitlines() or [""])[-1]


def ours(*arguments):
    done = subprocess.run([str(APUSUTL), *map(str, arguments)], capture_output=True, text=True, timeout=60,
                          check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def held(cluster):
    """What a member holds: the hash of the history, leases, users, roles, alarms."""
    ask = lambda *words: cluster.ctl(*words, check=True).stdout
    hashed = json.loads(ask("endpoint", "hashkv", "-w", "json"))[0]["HashKV"]
    leases = [line for line in ask("lease", "list").splitlines() if not line.startswith("found")]
    return {"hash": (hashed["hash"], hashed.get("compact_revision")), "leases": leases,
            "keys": [ask("lease", "timetolive", lease, "--keys").split("attached")[1] for lease in leases],
            "users": [ask("user", "get", user) for user in ask("user", "list").split()],
            "roles": [ask("role", "get", role) for role in ask("role", "list").split()],
            "alarms": ask("alarm", "list"), "members": sorted(cluster.listed())}


def restored(tool, file, kind, *flags, names=("m1",)):
    """A cluster whose members were made of a backup."""
    cluster = Cluster((kind,) * len(names))
    for member in cluster.members:
        done = subprocess.run(
            [str(tool), "snapshot", "restore", str(file), "--data-dir", str(member.data), "--name", member.name,
             "--initial-cluster", cluster.initial_cluster, "--initial-advertise-peer-urls", member.peer_url,
             "--initial-cluster-token", "restored", *flags],
            capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 0 and done.stdout == "", done.stderr
    return cluster


def fill(cluster):
    """Keys, a lease, a compaction, a user and an alarm-free store. Returns the lease's id."""
    put_each(cluster.endpoints, [(f"k/{number % 20}", f"v{number}") for number in range(40)])
    cluster.ctl("del", "k/3", check=True)
    lease = json.loads(cluster.ctl("lease", "grant", "600", "-w", "json", check=True).stdout)["ID"]
    cluster.ctl("put", "leased", "too", "--lease", f"{lease:x}", check=True)
    cluster.ctl("compact", "20", check=True)
    cluster.ctl("role", "add", "reader", check=True)
    cluster.ctl("user", "add", "someone:pw", check=True)
    return f"{lease:x}"
