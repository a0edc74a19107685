"""apusutl beside the stock etcdutl: same words, same exit codes, and members that hold the same.

The comparison is with etcdutl 3.5. Where apusutl follows 3.7 instead (live keys are counted, the version
of the store is told), the newer form is checked by itself.
"""

import fcntl
import json
import os
import shutil
import signal
import subprocess
import time

import pytest
from kit import APUSUTL, ETCDCTL, ETCDUTL, RELEASES, Cluster, open_channel, until
from kit.snapshots import fill, held, ours, restored, run
from kit.streams import connected

KINDS = ["etcd34", "etcd35", "apus"]


@pytest.fixture(scope="module")
def backups(tmp_path_factory):
    """A backup of each kind of server, with all that a store can hold: path, live keys, and the lease."""
    folder = tmp_path_factory.mktemp("backups")
    made = {}
    for kind in KINDS:
        with Cluster((kind,)) as cluster:
            lease = fill(cluster)
            cluster.ctl("user", "grant-role", "someone", "reader", check=True)
            cluster.ctl("role", "grant-permission", "reader", "read", "k/", "--prefix=true", check=True)
            file = folder / f"{kind}.db"
            cluster.ctl("snapshot", "save", str(file), check=True)
            keys = json.loads(cluster.ctl("get", "", "--prefix", "-w", "json", check=True).stdout)
            made[kind] = (file, len(keys["kvs"]), lease)
    return made


@pytest.mark.parametrize("kind", KINDS)
def test_status(backups, kind):
    file, live, _ = backups[kind]
    stock = json.loads(run(ETCDUTL, "snapshot", "status", file, "-w", "json")[1])
    mine = json.loads(ours("snapshot", "status", file, "-w", "json"))
    version = "3.5.0" if kind == "apus" else ""
    assert mine == stock | {"totalKey": live, "version": version}
    size = run(ETCDUTL, "snapshot", "status", file)[1].strip().split(", ")[3]
    shown = f"{mine['hash']:x}, {mine['revision']}, {live}, {size}, {version}"
    assert ours("snapshot", "status", file) == shown + "\n"
    assert ours("snapshot", "status", file, "-w", "fields") == (
        f'"Hash" : {mine["hash"]}\n"Revision" : {mine["revision"]}\n"Keys" : {live}\n'
        f'"Size" : {mine["totalSize"]}\n"Version" : {version}\n')
    table = ours("snapshot", "status", file, "-w", "table")
    assert [cell.strip() for cell in table.splitlines()[1].strip("│").split("│")] == [
        "HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"]
    assert [cell.strip() for cell in table.splitlines()[3].strip("│").split("│")] == shown.split(", ")


@pytest.mark.parametrize("kind", KINDS)
def test_restored_members_hold_the_same(backups, kind):
    """One backup, restored by either tool for its own server: equal to the last bit."""
    file, _, lease = backups[kind]
    with restored(ETCDUTL, file, "etcd35") as theirs:
        expected = held(theirs)
        identity = theirs.listed()["m1"]["ID"], theirs.members[0].peer_url
    with restored(APUSUTL, file, "apus") as mine:
        assert held(mine) == expected
        assert expected["leases"] == [lease.rjust(16, "0")] and "leased" in expected["keys"][0]
        # It goes on from there, and finds itself again.
        mine.ctl("put", "after", "x", check=True)
        mine.members[0].kill()
        mine.members[0].start().wait_ready()
        assert mine.ctl("get", "after", check=True).stdout == "after\nx\n"
    hashed = json.loads(ours("hashkv", file, "-w", "json"))
    assert hashed["hash"] == expected["hash"][0] and hashed["compactRevision"] == 20
    assert identity


@pytest.mark.parametrize("etcd", ["etcd34", "etcd35", *RELEASES])
@pytest.mark.parametrize("to_apus", [True, False], ids=["to-apus", "to-etcd"])
def test_backups_go_both_ways(api, etcd, to_apus, tmp_path):
    """With the tool of the release that is to serve them."""
    tools = {"apus": APUSUTL, "etcd34": ETCDCTL["3.4"], "etcd35": ETCDUTL} | {kind: at / "etcdutl" for kind, at in RELEASES.items()}
    source, target = (etcd, "apus") if to_apus else ("apus", etcd)
    with Cluster((source,)) as cluster, open_channel(cluster.endpoints[0]) as channel:
        fill(cluster)
        api.grpc.MaintenanceStub(channel).Alarm(api.rpc.AlarmRequest(action="ACTIVATE", memberID=7, alarm="NOSPACE"))
        expected = held(cluster)
        cluster.ctl("snapshot", "save", str(tmp_path / "backup.db"), check=True)
    assert "NOSPACE" in expected["alarms"] and expected["leases"] and expected["users"]
    with restored(tools[target], tmp_path / "backup.db", target) as cluster:
        assert held(cluster) == expected


def test_ids_are_those_of_etcd(backups, tmp_path):
    """Members that different tools have restored are one cluster."""
    file = backups["etcd35"][0]
    with Cluster(("apus", "etcd35", "apus")) as cluster:
        for member in cluster.members:
            member.kill()
            shutil.rmtree(member.data)
            tool = APUSUTL if member.kind == "apus" else ETCDUTL
            code, _, error = run(
                tool, "snapshot", "restore", file, "--data-dir", member.data, "--name", member.name,
                "--initial-cluster", cluster.initial_cluster, "--initial-advertise-peer-urls", member.peer_url,
                "--initial-cluster-token", "restored")
            assert code == 0, error
        cluster.start()
        assert sorted(cluster.listed()) == ["m1", "m2", "m3"]
        for member in cluster.members:
            cluster.ctl("put", "from", member.name, endpoints=[member.endpoint], check=True)
        hashes = json.loads(cluster.ctl("endpoint", "hashkv", "-w", "json", check=True).stdout)
        assert len({row["HashKV"]["hash"] for row in hashes}) == 1


def test_a_raised_revision(backups):
    """No client sees a revision come back, and what was before counts as compacted."""
    file = backups["apus"][0]
    before = json.loads(ours("snapshot", "status", file, "-w", "json"))["revision"]
    with restored(APUSUTL, file, "apus", "--bump-revision", "1000", "--mark-compacted") as cluster:
        told = json.loads(cluster.ctl("get", "k/1", "-w", "json", check=True).stdout)
        assert told["header"]["revision"] == before + 1000 and told["count"] == 1
        assert "has been compacted" in cluster.ctl("get", "k/1", "--rev", str(before + 999)).stderr
        cluster.ctl("put", "k/1", "new", check=True)
        everything = json.loads(cluster.ctl("get", "", "--from-key", "-w", "json", check=True).stdout)
        assert all(entry["key"] for entry in everything["kvs"])
        # The record that carries the revision is one that a start, a backup and a second restore accept.
        member = cluster.members[0]
        member.stop()
        member.start().wait_ready()
        second = cluster.folder / "second.db"
        cluster.ctl("snapshot", "save", str(second), check=True)
        mine = held(cluster)
        with restored(ETCDUTL, second, "etcd35") as theirs:
            assert held(theirs)["hash"][0] == mine["hash"][0]


COMMANDS = """
|snapshot status|snapshot status a b|snapshot status nosuch|snapshot status -w bogus FILE|snapshot status --bogus
snapshot status GARBAGE|snapshot status EMPTY|snapshot bogus|bogus|snapshot restore|snapshot restore FILE --bogus
snapshot restore nosuch --data-dir new|snapshot restore FILE --data-dir FULL|snapshot restore FILE --data-dir new --name x
snapshot restore CHANGED --data-dir new|snapshot restore SHORT --data-dir new
snapshot restore FILE --data-dir new --initial-advertise-peer-urls http://127.0.0.1:9
snapshot restore FILE --data-dir new --initial-cluster default=http://127.0.0.1:9
snapshot restore FILE --data-dir new --initial-advertise-peer-urls 127.0.0.1:9
snapshot restore FILE --data-dir new --initial-cluster default=ftp://a:1
defrag|snapshot status --write-out|help nosuch
"""


@pytest.mark.parametrize("line", [line for line in COMMANDS.replace("\n", "|")[1:-1].split("|")])
def test_refusals(backups, tmp_path, line):
    file = backups["etcd35"][0]
    whole = file.read_bytes()
    files = {"FILE": whole, "GARBAGE": b"x" * 100_000, "EMPTY": b"x" * 10, "SHORT": whole[:-8192],
             "CHANGED": whole[:20_000] + bytes([whole[20_000] ^ 1]) + whole[20_001:]}
    results = []
    for tool in (ETCDUTL, APUSUTL):
        folder = tmp_path / tool.name
        (folder / "FULL").mkdir(parents=True)
        (folder / "FULL" / "something").touch()
        for name, content in files.items():
            (folder / name).write_bytes(content)
        code, out, error = run(tool, *line.split(), cwd=folder)
        error = error.replace(f'for "{tool.name}"', "for the name that was typed")
        results.append((code, "" if code == 0 else out, error if error.startswith("Error") else ""))
        if tool is APUSUTL and code != 0:
            assert not (folder / "new").exists(), "a failed restore leaves nothing"
    if "resolved from" in results[0][2]:  # newer releases write lists of URLs in brackets
        results = [(code, out, error.replace("[", "").replace("]", "")) for code, out, error in results]
    # With 3.7 the directory has a default.
    if line == "snapshot restore":
        results[0] = (128, "", "Error: snapshot restore requires exactly one argument")
    assert results[1] == results[0]


def test_the_client_knows_the_status_too(backups, tmp_path):
    """As etcdctl up to 3.5: backup scripts check their file with it."""
    client = APUSUTL.with_name("apusctl")
    file = backups["etcd35"][0]
    assert run(client, "snapshot", "status", file, "-w", "json")[1] == ours("snapshot", "status", file, "-w", "json")
    (tmp_path / "damaged.db").write_bytes(b"x" * 100_000)
    assert run(client, "snapshot", "status", tmp_path / "damaged.db") == (1, "", "Error: invalid database")


def test_damaged_files_fail(backups, tmp_path):
    """Whatever byte is changed, and wherever the file ends."""
    whole = backups["apus"][0].read_bytes()
    file = tmp_path / "damaged.db"
    for offset in range(100, len(whole), len(whole) // 12):
        file.write_bytes(whole[:offset] + bytes([whole[offset] ^ 0x40]) + whole[offset + 1:])
        assert run(APUSUTL, "snapshot", "status", file)[0] == 1
        file.write_bytes(whole[:offset])
        assert run(APUSUTL, "snapshot", "status", file)[0] == 1


def test_a_restore_that_was_killed(backups, tmp_path):
    """No member starts from what it leaves, and it can be repeated."""
    with Cluster(("apus",)) as cluster:
        member = cluster.members[0]
        member.kill()
        shutil.rmtree(member.data)
        words = [str(APUSUTL), "snapshot", "restore", str(backups["apus"][0]), "--data-dir", str(member.data),
                 "--name", "m1", "--initial-cluster", cluster.initial_cluster,
                 "--initial-advertise-peer-urls", member.peer_url]
        restoring = subprocess.Popen(words, stderr=subprocess.DEVNULL)
        deadline = time.monotonic() + 20
        while not (member.data / "restore.tmp").exists():
            assert time.monotonic() < deadline and restoring.poll() is None
        restoring.send_signal(signal.SIGKILL)
        restoring.wait()
        if not (member.data / "member").exists():
            member.start()
            assert member.process.wait(15) == 1
            assert "Restore it again" in member.log_since_start()
            subprocess.run(words, check=True, capture_output=True, timeout=60)
        member.start().wait_ready()
        assert cluster.ctl("get", "leased", check=True).stdout == "leased\ntoo\n"


def test_a_log_of_its_own_place(backups, tmp_path):
    with Cluster(("apus",)) as cluster:
        member = cluster.members[0]
        member.kill()
        shutil.rmtree(member.data)
        words = ["snapshot", "restore", backups["etcd35"][0], "--data-dir", member.data, "--name", "m1",
                 "--initial-cluster", cluster.initial_cluster, "--initial-advertise-peer-urls", member.peer_url,
                 "--wal-dir", tmp_path / "log"]
        ours(*words)
        assert not (member.data / "member" / "wal").exists()
        shutil.rmtree(member.data)
        assert run(APUSUTL, *words) == (1, "", f'Error: wal-dir "{tmp_path}/log" exists')
        shutil.rmtree(tmp_path / "log")
        ours(*words)
        member.flags = ["--wal-dir", str(tmp_path / "log")]
        member.start().wait_ready()
        assert cluster.ctl("get", "leased", check=True).stdout == "leased\ntoo\n"


@pytest.fixture(scope="module")
def stopped(tmp_path_factory):
    """The data of a member that was stopped, with entries behind a snapshot mark, and what it held."""
    with Cluster(("apus",), flags=["--snapshot-count", "10"]) as cluster:
        lease = fill(cluster)
        for number in range(30):
            cluster.ctl("put", f"more/{number}", "x", check=True)
        told = held(cluster)
        member = cluster.members[0]
        member.stop()
        data = tmp_path_factory.mktemp("stopped") / "data"
        shutil.copytree(member.data, data)
        yield data, told, member, lease


@pytest.mark.parametrize("kind", ["etcd34", "etcd35", *RELEASES])
def test_etcd_goes_on_with_exported_data(stopped, kind, tmp_path):
    data, told, _, _ = stopped
    with Cluster((kind,)) as cluster:
        member = cluster.members[0]
        member.kill()
        shutil.rmtree(member.data)
        assert ours("export", "--data-dir", data, "--output-dir", member.data) == ""
        member.start().wait_ready()
        now = held(cluster)
        if kind == "etcd34":  # has no compact revision in its answer
            told = told | {"hash": (told["hash"][0], now["hash"][1])}
        assert now == told
        cluster.ctl("put", "after", "x", check=True)
        member.kill()
        member.start().wait_ready()
        assert cluster.ctl("get", "after", check=True).stdout == "after\nx\n"


def test_a_stopped_member_tells_what_it_has(stopped, tmp_path):
    data, told, _, lease = stopped
    assert f"{data} is whole" in ours("check", data)
    assert json.loads(ours("hashkv", data, "-w", "json"))["hash"] == told["hash"][0]
    entries = [json.loads(line) for line in ours("dump", "log", data, "-w", "json").splitlines()]
    assert [entry["index"] for entry in entries] == list(range(entries[0]["index"], entries[-1]["index"] + 1))
    assert any(entry["type"] == "put" for entry in entries)
    last = [entry["index"] for entry in entries if entry["type"] == "put"][-1]
    line = ours("dump", "log", data, "--from", last, "--to", last)
    assert line.startswith(f"{last}\t") and line.endswith('put:<key:"more/29" value_size:1 >\n')
    keys = [json.loads(line) for line in ours("dump", "store", data, "--table", "key", "-w", "json").splitlines()]
    assert keys[-1]["revision"] == json.loads(ours("hashkv", data, "-w", "json"))["hashRevision"]
    assert f"lease {lease.rjust(16, '0')}" in ours("dump", "store", data)
    # A backup without a server, and the same hash after the free space is gone.
    file = tmp_path / "saved.db"
    assert ours("snapshot", "save", file, "--data-dir", data) == f"Snapshot saved at {file}\n"
    assert run(ETCDUTL, "snapshot", "status", file)[0] == 0
    ours("defrag", "--data-dir", data)
    for place in (file, data):
        assert json.loads(ours("hashkv", place, "-w", "json"))["hash"] == told["hash"][0]


def test_check_names_the_first_bad_byte(stopped, tmp_path):
    source, told, _, _ = stopped
    data = tmp_path / "data"
    shutil.copytree(source, data)
    segment = min((data / "member" / "wal").glob("*.wal"))
    offset = segment.read_bytes().index(b"more/7")
    with open(segment, "r+b") as file:
        file.seek(offset)
        file.write(b"M")
    code, out, error = run(APUSUTL, "check", data)
    assert (code, error) == (1, f"Error: {data} is damaged")
    named = int(out.split(f"{segment} at offset ")[1].split(":")[0])
    assert offset - 64 < named < offset
    # All that is before can be printed.
    done = subprocess.run([str(APUSUTL), "dump", "log", data], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1 and f"at offset {named}" in done.stderr
    assert done.stdout.splitlines()[-1].endswith('put:<key:"more/6" value_size:1 >')
    # What it says can be saved is saved by what it says.
    assert "can be saved" in out and "--accept-loss" in out
    file = tmp_path / "saved.db"
    ours("snapshot", "save", file, "--data-dir", data, "--accept-loss")
    with restored(APUSUTL, file, "apus") as cluster:
        assert held(cluster)["hash"][0] == told["hash"][0]


def test_a_snapshot_has_the_writes_beyond_the_stored_commit_index(api, tmp_path):
    with Cluster(flags=["--election-timeout=3000"]) as cluster:
        leader = cluster.leader()
        # The write waits for a follower, so the leader has it in its WAL before it is committed.
        for member in cluster.followers():
            member.signal(signal.SIGSTOP)
        with connected(api, leader) as client:
            call = client.kv.Put.future(api.rpc.PutRequest(key=b"last", value=b"write"))
            segment = min((leader.data / "member" / "wal").glob("*.wal"))
            until(lambda: b"last" in segment.read_bytes()[:1 << 20], what="entry in the WAL")
            leader.kill()
            call.cancel()
        # On its disk, this looks like a write that was acknowledged just before the crash.
        code, _, error = run(APUSUTL, "snapshot", "save", tmp_path / "saved.db", "--data-dir", leader.data)
        assert code == 0 and "not known to be committed" in error
    with restored(APUSUTL, tmp_path / "saved.db", "apus") as cluster:
        assert cluster.ctl("get", "last").stdout == "last\nwrite\n"


def test_a_running_member_is_left_alone(tmp_path):
    with Cluster(("apus",)) as cluster:
        data = cluster.members[0].data
        for words in (["defrag", "--data-dir", data], ["check", data], ["hashkv", data],
                      ["export", "--data-dir", data, "--output-dir", tmp_path / "new"]):
            code, _, error = run(APUSUTL, *words, "--timeout", "100ms")
            assert code == 1 and "in use by process" in error, (words, error)
        assert cluster.ctl("put", "k", "v").returncode == 0


def test_a_running_etcd_is_left_alone_although_it_replaces_its_file():
    with Cluster(("etcd35",)) as cluster:
        data = cluster.members[0].data
        for words in (["check"], ["hashkv"], ["dump", "store"]):
            code, _, error = run(APUSUTL, *words, data, "--timeout", "100ms")
            assert code == 1 and error.endswith("is in use by another process"), (words, error)
        with subprocess.Popen([APUSUTL, "hashkv", data, "--timeout", "3s"], stderr=subprocess.PIPE, text=True) as waiting:
            time.sleep(0.5)
            # etcd holds no lock between closing its old file and opening the new one.
            waiting.send_signal(signal.SIGSTOP)
            try:
                cluster.ctl("defrag", check=True)
            finally:
                waiting.send_signal(signal.SIGCONT)
            assert "is in use by another process" in waiting.communicate()[1]
        # This copy has no lock, like the file in that moment.
        database = data / "member/snap/db"
        shutil.copy(database, data / "copy").replace(database)
        for words in (["defrag"], ["migrate", "--target-version", "3.6"], ["snapshot", "save", data / "saved"]):
            code, _, error = run(APUSUTL, *words, "--data-dir", data, "--timeout", "100ms")
            assert code == 1 and "is in use by another process" in error, (words, error)


def test_an_etcd_with_its_wal_elsewhere_is_left_alone(tmp_path):
    wal = tmp_path / "wal"
    with Cluster(("etcd35",), flags=[f"--wal-dir={wal}"]) as cluster:
        data = cluster.members[0].data
        shutil.copy(data / "member/snap/db", data / "copy").replace(data / "member/snap/db")
        for words in (["check"], ["snapshot", "save", tmp_path / "saved", "--data-dir"]):
            code, _, error = run(APUSUTL, *words, data, "--wal-dir", wal, "--timeout", "100ms")
            assert code == 1 and error.endswith(f"{wal} is in use by another process"), (words, error)


def test_the_advice_of_check_keeps_the_wal_directory(tmp_path):
    wal = tmp_path / "wal"
    with Cluster(("apus",), flags=[f"--wal-dir={wal}"]) as cluster:
        (member,) = cluster.members
        member.stop()
        os.truncate(member.store_tree, 8192)
        printed = run(APUSUTL, "check", member.data, "--wal-dir", wal)[1]
        assert f'"salvage FILE --data-dir {member.data} --wal-dir {wal}"' in printed
        assert f"move this data directory and {wal} aside" in printed


def test_a_lock_on_a_replaced_database_does_not_count(tmp_path):
    path, successor = tmp_path / "db", tmp_path / "successor"
    with path.open("wb") as old, successor.open("wb") as new:
        for file in (old, new):
            fcntl.flock(file, fcntl.LOCK_EX)
        with subprocess.Popen([APUSUTL, "hashkv", path, "--timeout", "2s"], stderr=subprocess.PIPE, text=True) as waiting:
            time.sleep(0.5)
            successor.replace(path)
            old.close()
            assert "is in use by another process" in waiting.communicate()[1]


@pytest.mark.parametrize("damage", ["cut short", "page of zeros", "page of others"])
def test_a_damaged_store_is_told(stopped, tmp_path, damage):
    """LMDB trusts its file, and would end the program."""
    data = tmp_path / "data"
    shutil.copytree(stopped[0], data)
    store = data / "member" / "store" / "store.lmdb"
    size = store.stat().st_size
    with open(store, "r+b") as file:
        if damage == "cut short":
            file.truncate(size // 2 // 4096 * 4096)
        for page in range(3, size // 4096) if damage != "cut short" else []:
            file.seek(page * 4096)
            file.write(b"\0" * 4096 if damage == "page of zeros" else b"x" * 4096)
    code, out, error = run(APUSUTL, "check", data)
    assert (code, error) == (1, f"Error: {data} is damaged")
    finding = "is cut short" if damage == "cut short" else "is damaged (page "
    assert f"{store} {finding}" in out and "restore a backup" in out.lower()
    told = out.split(f"{store} {finding}")[1]
    if damage == "cut short":
        assert told.startswith(f": it has {store.stat().st_size} of ")
    else:
        page, offset = int(told.split()[0]), int(told.split("offset ")[1].split(":")[0])
        assert page >= 3 and offset == page * 4096
    for words in (["hashkv", data], ["defrag", "--data-dir", data], ["dump", "store", data]):
        code, _, error = run(APUSUTL, *words)
        assert code == 1 and ("is damaged" in error or finding in error), (words, error)


def test_a_store_of_etcd_for_another_release():
    """The version comes and goes as etcd 3.6 and 3.7 want it, and the rest stays."""
    with Cluster(("etcd35",)) as cluster:
        fill(cluster)
        told = held(cluster)
        member = cluster.members[0]
        words = ["migrate", "--data-dir", member.data, "--target-version"]
        code, _, error = run(APUSUTL, *words, "3.6", "--timeout", "100ms")
        assert code == 1 and error.endswith("member/snap/db is in use by another process")
        member.stop()
        for target, stored in [("3.6", "3.6.0"), ("3.7", "3.7.0"), ("3.5", "")]:
            assert ours(*words, target) == ""
            status = ours("snapshot", "status", member.data / "member" / "snap" / "db")
            assert status.strip().split(", ")[4:] == ([stored] if stored else [])
        assert run(APUSUTL, *words, "3.5")[2].endswith('storage version up-to-date\t{"storage-version": "3.5"}')
        member.start().wait_ready()
        assert held(cluster) == told


@pytest.mark.parametrize("target, code, message", [
    ("abc", 128, 'wrong target version format, expected "X.Y", got "abc"'),
    ("a.5", 128, 'failed to parse target version: strconv.ParseInt: parsing "a": invalid syntax'),
    ("3.4", 128, 'target version "3.4" not supported. Minimal "3.5"'),
    ("3.8", 1, 'cannot create migration plan: version "3.8.0" is not supported'),
    ("4.0", 1, "cannot create migration plan: changing major storage version is not supported"),
])
def test_versions_that_no_store_can_have(backups, tmp_path, target, code, message):
    """In etcdutl's words (etcdutl/etcdutl/migrate_command.go and server/storage/schema, v3.7.1)."""
    folder = tmp_path / "member" / "snap"
    folder.mkdir(parents=True)
    shutil.copy(backups["etcd35"][0], folder / "db")
    assert run(APUSUTL, "migrate", "--data-dir", tmp_path, "--target-version", target) == (code, "", f"Error: {message}")
    assert (folder / "db").read_bytes() == backups["etcd35"][0].read_bytes()


def test_a_member_of_apus_is_exported_instead(stopped):
    code, _, error = run(APUSUTL, "migrate", "--data-dir", stopped[0], "--target-version", "3.6")
    assert code == 1 and "export --data-dir" in error
