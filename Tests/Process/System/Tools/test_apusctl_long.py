"""Commands of apusctl that go on until they are told to stop, beside the stock client on one cluster."""

import os
import re
import signal
import subprocess
import sys
import time

import pytest
from kit import APUSCTL, ETCDCTL, Cluster, until
from kit.local_cluster import alive
from kit.zombie import RUNNING_ZOMBIE

STOCK = ETCDCTL["3.5"]
KIND = os.environ.get("OURS", "apus")


@pytest.fixture(scope="module")
def cluster():
    with Cluster((KIND,)) as running:
        yield running


class Running:
    """A client at work, its output in a file that can be read meanwhile."""

    def __init__(self, program, cluster, *words, folder, stdin=subprocess.DEVNULL):
        self.path = folder / f"{time.monotonic_ns()}.out"
        with open(self.path, "wb") as out:
            self.process = subprocess.Popen(
                [str(program), "--endpoints", cluster.endpoints[0], *words], stdin=stdin, stdout=out,
                stderr=subprocess.STDOUT, env={"PATH": "/usr/bin:/bin"}, start_new_session=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()

    @property
    def text(self):
        return self.path.read_text()

    def wait_for(self, pattern, timeout=15):
        until(lambda: re.search(pattern, self.text), timeout, repr(pattern), details=lambda: self.text)

    def interrupt(self, number=signal.SIGINT):
        self.process.send_signal(number)
        return self.process.wait(15)


def waiting(cluster, name):
    """How many keys queue for a lock or an election."""
    return len(cluster.ctl("get", f"{name}/", "--prefix", "--keys-only", check=True).stdout.split())


def wait_for_queue(cluster, name, count):
    until(lambda: waiting(cluster, name) == count, what=f"{count} keys under {name}/", details=lambda: waiting(cluster, name))


@pytest.mark.parametrize("first, second", [(STOCK, APUSCTL), (APUSCTL, STOCK), (APUSCTL, APUSCTL)])
def test_a_lock_has_one_holder(cluster, tmp_path, first, second):
    with Running(first, cluster, "lock", "L", folder=tmp_path) as holder:
        holder.wait_for(r"^L/[0-9a-f]+\n\n$")
        with Running(second, cluster, "lock", "L", folder=tmp_path) as heir:
            wait_for_queue(cluster, "L", 2)
            assert heir.text == ""
            assert holder.interrupt() == 0
            heir.wait_for(r"^L/[0-9a-f]+\n\n$")
            assert heir.interrupt(signal.SIGTERM) == 0
    assert waiting(cluster, "L") == 0


def test_who_gives_up_waiting_leaves_the_queue(cluster, tmp_path):
    with Running(STOCK, cluster, "lock", "Q", folder=tmp_path) as holder:
        holder.wait_for("^Q/")
        with Running(APUSCTL, cluster, "lock", "Q", folder=tmp_path) as other:
            wait_for_queue(cluster, "Q", 2)
            assert other.interrupt() == 1
            assert other.text == "Error: context canceled\n"
        assert waiting(cluster, "Q") == 1


def test_a_lock_ends_with_its_lease(cluster, tmp_path):
    with Running(APUSCTL, cluster, "lock", "E", "--ttl=3", folder=tmp_path) as holder:
        holder.wait_for("^E/")
        cluster.ctl("lease", "revoke", holder.text[2:].split()[0], check=True)
        assert holder.process.wait(15) == 1
        assert holder.text.endswith("\nError: session expired\n")


def test_a_lost_lock_stops_a_descendant_whose_main_thread_has_ended(cluster, tmp_path):
    script = 'echo "$ETCD_LOCK_KEY"; "$@"; echo ended'
    with Running(APUSCTL, cluster, "lock", "Z", "--ttl=3", "--", "sh", "-c", script, "sh", *RUNNING_ZOMBIE, folder=tmp_path) as holder:
        holder.wait_for(r"zombie \d+\n")
        key, _, pid = holder.text.split()
        cluster.ctl("lease", "revoke", key.removeprefix("Z/"), check=True)
        assert holder.process.wait(15) == 1
        until(lambda: not alive(pid), 10, "end of the descendant")


# It prints its parent, and then the processes that must end: itself, a child, and a daemon that ignores SIGTERM.
JOB = """echo $PPID $$; sleep 60 & echo $!; (setsid sh -c 'trap "" TERM; echo $$ ready; exec sleep 60' &); wait"""


@pytest.mark.parametrize("victim, number", [("apusctl", signal.SIGKILL), ("apusctl", signal.SIGHUP), ("apusctl", signal.SIGSTOP),
                                            ("apusctl", signal.SIGTERM), ("group", signal.SIGKILL), ("parent", signal.SIGKILL)])
def test_a_command_does_not_run_beside_the_next_holder(cluster, tmp_path, victim, number):
    with Running(APUSCTL, cluster, "lock", "K", "--ttl=2", "--", "sh", "-c", JOB, folder=tmp_path) as holder:
        holder.wait_for("ready")
        parent, *job = re.findall(r"\d+", holder.text)
        os.kill({"apusctl": holder.process.pid, "group": -holder.process.pid, "parent": int(parent)}[victim], number)
        cluster.ctl("lock", "K", "true", check=True)
        assert [pid for pid in job if alive(pid)] == []
        holder.process.send_signal(signal.SIGCONT)
        assert holder.process.wait(15) != 0


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_command_gets_each_signal_once(cluster, tmp_path, number):
    script = f"import signal, time\nsignal.signal({number}, lambda *_: print('got', flush=True))\nprint('ready', flush=True)\ntime.sleep(60)"
    with Running(APUSCTL, cluster, "lock", f"O{number}", "--", sys.executable, "-c", script, folder=tmp_path) as holder:
        holder.wait_for("ready")
        for count, send in enumerate([os.killpg, os.kill], 1):
            send(holder.process.pid, number)
            until(lambda count=count: holder.text.count("got") >= count, what="signal")
            time.sleep(1.5)
            assert holder.text.count("got") == count


def test_a_command_cleans_up_under_the_lock(cluster, tmp_path):
    script = f"trap 'echo cleaning; until [ -e {tmp_path}/go ]; do sleep 0.05; done; exit 7' TERM; echo ready; sleep 60 & wait"
    with Running(APUSCTL, cluster, "lock", "C", "--ttl=2", "--", "sh", "-c", script, folder=tmp_path) as holder:
        holder.wait_for("ready")
        holder.process.terminate()
        holder.wait_for("cleaning")
        # The first term of the lease passes, so the command needs its renewals.
        time.sleep(2)
        assert waiting(cluster, "C") == 1
        (tmp_path / "go").touch()
        assert holder.process.wait(15) == 7


def test_a_command_that_exits_keeps_its_service(cluster, tmp_path):
    with Running(APUSCTL, cluster, "lock", "S", "--", "sh", "-c", "sleep 60 & echo $!", folder=tmp_path) as holder:
        assert holder.process.wait(15) == 0
        assert alive(holder.text.strip())
        os.kill(int(holder.text), signal.SIGKILL)


@pytest.mark.parametrize("leader, candidate, observer", [(APUSCTL, STOCK, APUSCTL), (STOCK, APUSCTL, APUSCTL),
                                                         (APUSCTL, APUSCTL, STOCK)])
def test_an_election(cluster, tmp_path, leader, candidate, observer):
    with Running(observer, cluster, "elect", "-l", "V", folder=tmp_path) as seen, \
            Running(leader, cluster, "elect", "V", "one", folder=tmp_path) as first:
        first.wait_for(r"^V/[0-9a-f]+\none\n$")
        seen.wait_for(r"^V/[0-9a-f]+\none\n$")
        with Running(candidate, cluster, "elect", "V", "two", folder=tmp_path) as second:
            wait_for_queue(cluster, "V", 2)
            cluster.ctl("put", first.text.split()[0], "three", "--ignore-lease", check=True)
            seen.wait_for(r"one\nV/[0-9a-f]+\nthree\n$")
            assert first.interrupt() == 0
            second.wait_for(r"^V/[0-9a-f]+\ntwo\n$")
            seen.wait_for(r"three\nV/[0-9a-f]+\ntwo\n$")
            assert second.interrupt() == 0
        assert seen.interrupt() == 0
    assert waiting(cluster, "V") == 0


@pytest.mark.parametrize("program", [STOCK, APUSCTL])
def test_watches_by_line(cluster, tmp_path, program):
    start = cluster.ctl("put", "i", "1", "-w", "fields", check=True).stdout
    revision = re.search(r'"Revision" : (\d+)', start)[1]
    with Running(program, cluster, "watch", "-i", folder=tmp_path, stdin=subprocess.PIPE) as watch:
        def say(line):
            watch.process.stdin.write(line.encode() + b"\n")
            watch.process.stdin.flush()

        say(f"watch i --rev {revision}")
        watch.wait_for("^PUT\ni\n1\n$")
        say(f"watch --prefix j --rev {revision} -- echo seen")
        cluster.ctl("put", "j/1", "2", check=True)
        watch.wait_for('1\nPUT\nj/1\n2\nseen\n$')
        say("bogus")
        watch.wait_for(r"Invalid command bogus \(only support watch\)\n$")
        say("progress")
        watch.wait_for(r"progress notify: \d+\n")
        watch.process.stdin.close()
        assert watch.process.wait(15) == 3
        assert watch.text.endswith("Error: error reading watch request line: EOF\n")


def test_a_mirror(cluster, tmp_path):
    def content(target, prefix):
        return target.ctl("get", "--prefix", prefix, check=True).stdout

    with Cluster((KIND,)) as copy:
        for number in range(5):
            cluster.ctl("put", f"m/{number}", f"v{number}", check=True)
        words = ("make-mirror", copy.endpoints[0], "--prefix", "m/", "--dest-prefix", "n/")
        with Running(APUSCTL, cluster, *words, folder=tmp_path) as mirror:
            expected = "".join(f"n/{number}\nv{number}\n" for number in range(5))
            until(lambda: content(copy, "n/") == expected)
            cluster.ctl("txn", stdin="\nput m/0 new\nput m/9 w\ndel m/1\n\n\n", check=True)
            expected = expected.replace("n/0\nv0", "n/0\nnew").replace("n/1\nv1\n", "") + "n/9\nw\n"
            until(lambda: content(copy, "n/") == expected)
            assert content(copy, "m/") == "" and mirror.process.poll() is None


@pytest.mark.skipif(KIND != "apus", reason="RangeStream came with etcd 3.7")
def test_a_streamed_answer_is_the_whole_answer(cluster):
    puts = "".join(f"put s/{number} {'v' * 9000}\n" for number in range(120))
    for _ in range(3):  # more than one part holds
        cluster.ctl("txn", stdin=f"\n{puts}\n\n", check=True)
        puts = puts.replace("s/", "s/s/")
    for words in (["--prefix", "s/"], ["--prefix", "s/", "--limit=7"], ["nothing"], ["--prefix", "s/", "--keys-only"]):
        command = [str(APUSCTL), "--endpoints", cluster.endpoints[0], "get", "-w", "json", *words]
        whole, streamed = (subprocess.run([*command, *more], check=True, capture_output=True,
                                          env={"PATH": "/usr/bin:/bin"}).stdout for more in ([], ["--stream"]))
        # A lease of another test may end between the two: the header's revision may differ.
        assert streamed.partition(b"raft_term")[2] == whole.partition(b"raft_term")[2] != b"", words


def check(cluster, *words):
    return subprocess.run([str(APUSCTL), "--endpoints", cluster.endpoints[0], "check", *words], check=False,
                          capture_output=True, text=True, timeout=100, env={"PATH": "/usr/bin:/bin"})


def test_the_performance_check(cluster):
    done = check(cluster, "perf", "--duration=1s", "--auto-compact")
    # How quick it is depends on the machine; that every judgement is there does not.
    lines = done.stdout.splitlines()
    assert re.fullmatch(r"Compacting with revision \d+\nCompacted with revision \d+", "\n".join(lines[:2]))
    assert [re.search("Throughput|Slowest request took|Stddev", line)[0] for line in lines[2:5]] == \
           ["Throughput", "Slowest request took", "Stddev"]
    assert lines[5:] == ["PASS" if done.returncode == 0 else "FAIL"] and done.stderr == ""
    assert cluster.ctl("get", "--prefix", "/etcdctl-check-perf/").stdout == ""


def test_the_data_scale_check(cluster):
    done = check(cluster, "datascale")
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.startswith("Start data scale check for work load [10000 key-value pairs, 1024 bytes per "
                                  "key-value, 50 concurrent clients].\n")
    assert re.search(r"\nPASS: Approximate system memory used : -?\d+\.\d\d MB\.\n$", done.stdout)
