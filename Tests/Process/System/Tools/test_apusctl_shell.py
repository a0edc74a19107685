"""apusctl at a shell: under the alias `etcdctl`, and with completion."""

import os
import pty
import re
import subprocess

import pytest
from kit import BUILD, ETCDCTL, Cluster

# Character by character what an operator types; from etcd's manual on maintenance.
TYPED = """
while [ 1 ]; do dd if=/dev/urandom bs=1024 count=1024 | ETCDCTL_API=3 etcdctl put key || break; done
echo ---
etcdctl --write-out=table endpoint status
etcdctl alarm list
etcdctl compact 3
etcdctl defrag
etcdctl alarm disarm
etcdctl alarm list
echo ---
etcdctl put key short
"""


@pytest.mark.parametrize("program", [ETCDCTL["3.5"], BUILD / "apusctl"])
def test_a_full_store_is_freed(program):
    with Cluster((os.environ.get("OURS", "apus"),), flags=[f"--quota-backend-bytes={16 << 20}"]) as cluster:
        environment = {"PATH": f"{program.parent}:/usr/bin:/bin", "ETCDCTL_ENDPOINTS": cluster.endpoints[0]}
        script = f"shopt -s expand_aliases\nalias etcdctl={program.name}\n{TYPED}"
        done = subprocess.run(["bash", "-c", script], check=False, capture_output=True, text=True, timeout=60,
                              env=environment)
        puts, repair, after = done.stdout.split("---\n")
        # A put of a mebibyte each, until the quota of 16 is reached.
        assert re.fullmatch("(OK\n){5,16}", puts), done.stdout + done.stderr
        assert "Error: etcdserver: mvcc: database space exceeded\n" in done.stderr
        member = cluster.members[0].status()["header"]["member_id"]
        alarm = f"memberID:{member} alarm:NOSPACE \n"
        table, rest = repair[:repair.index(alarm)], repair[repair.index(alarm):]
        assert all(text in table for text in (f"memberID:{member}", "alarm:NOSPACE", cluster.endpoints[0]))
        assert re.fullmatch(re.escape(f"{alarm}compacted revision 3\nFinished defragmenting etcd member")
                            + r"\[\S+\](\. took \S+)?\n" + re.escape(alarm), rest)
        assert after == "OK\n"


@pytest.mark.parametrize("typed, offered", [
    ("apusctl me", "member"), ("etcdctl user ", "add delete get grant-role list passwd revoke-role"),
    ("apusctl --hex get --print-v", "--print-value-only"), ("apusctl get k --order ", "ASCEND DESCEND"),
    ("apusctl --write-out=j", "json"), ("apusctl snapshot save /proc/uptim", "/proc/uptime"),
    ("apusctl get k ", ""), ("apusutl snapshot re", "restore"), ("etcdutl migrate --target", "--target-version"),
    ("apus --io-t", "--io-threads"), ("apus --initial-cluster-state ", "existing new"),
    ("apus --log-level=info --wal-dir /proc/uptim", "/proc/uptime"),
])
def test_bash_completes(typed, offered):
    # What bash sets before it calls the function: words end at `=` as well.
    program = typed.split()[0].replace("etcd", "apus")
    names = [program, f"etcd{program[4:]}"]
    script = f"""
      source <({program} completion bash)
      complete -p {" ".join(names)} >&2
      COMP_LINE=$1 COMP_POINT=${{#1}}
      _{program}_complete
      printf '%s\n' "${{COMPREPLY[@]}}" | sort | xargs
    """
    done = subprocess.run(["bash", "-c", script, "bash", typed], check=True, capture_output=True, text=True,
                          env={"PATH": f"{BUILD}:/usr/bin:/bin"})
    assert done.stdout.strip() == offered
    assert done.stderr.count(f"complete -F _{program}_complete") == len(names)


@pytest.mark.parametrize("setting, coloured", [({}, True), ({"NO_COLOR": "1"}, False), ({"TERM": "dumb"}, False)])
def test_colours_are_for_terminals(setting, coloured):
    terminal, end = pty.openpty()
    command = [BUILD / "apusctl", "nosuch"]
    subprocess.run(command, check=False, stderr=end, env={"TERM": "xterm"} | setting)
    assert os.read(terminal, 1000).startswith(b"\x1b[1;31mError:\x1b[0m " if coloured else b"Error: ")
    piped = subprocess.run(command, check=False, capture_output=True, env={"TERM": "xterm"} | setting)
    assert piped.stderr.startswith(b"Error: ")
