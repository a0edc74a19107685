"""Every command of apusctl that is not meant to wait gives up at a frozen member."""

import shlex
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

from kit import APUSCTL, Cluster

COMMANDS = """
    get k | put k v | del k | txn | compaction 1 | ls | export k | alarm list | alarm disarm | move-leader 1 | downgrade cancel
    lease grant 9 | lease revoke 1 | lease list | lease timetolive 1 | lease keep-alive --once 1
    user add u:p | user delete u | user get u | user list | user passwd u --interactive=false | user grant-role u r | user revoke-role u r
    role add r | role delete r | role get r | role list | role grant-permission r read k | role revoke-permission r k
    auth status | auth enable | auth disable | member list | member remove 1 | member promote 1
    endpoint status | endpoint health | endpoint hashkv | defrag | snapshot save file | check perf | check datascale | usage | quota list
"""


def test_commands_give_up_at_a_frozen_member(tmp_path):
    with Cluster(["apus"]) as cluster:
        cluster.members[0].signal(signal.SIGSTOP)

        def failure(line, stdin='lease("k") = "10"\n\n\n\n', timeout=("--command-timeout=200ms",)):
            try:
                done = subprocess.run([APUSCTL, "--endpoints", cluster.endpoints[0], *timeout, *shlex.split(line)],
                                      input=stdin, capture_output=True, text=True, timeout=30, cwd=tmp_path, env={}, check=False)
            except subprocess.TimeoutExpired:
                return f"{line}: still waiting"
            return None if done.returncode and "deadline exceeded" in done.stderr + done.stdout else f"{line}: {done}"

        with ThreadPoolExecutor(8) as pool:
            runs = [pool.submit(failure, "snapshot save other", timeout=()), pool.submit(failure, "txn", stdin="\nput k v\n\n\n")]
            runs += [pool.submit(failure, line) for line in COMMANDS.strip().replace("\n", "|").split("|")]
        assert [run.result() for run in runs if run.result()] == []
