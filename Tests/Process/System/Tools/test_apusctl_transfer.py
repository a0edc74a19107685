"""apusctl ls, export and import, on Apus and on etcd."""

import base64
import collections
import json
import random
import re
import select
import signal
import socket
import subprocess

import pytest
from kit import APUSCTL, Cluster, until
from kit.client import Client

ODD = {b"/text": "gr\u00fc\u00df <b> \"q\" \\ \r\n\t\U0001f600".encode(), b"/empty": b"", b"/\xff\x00": bytes(range(256)), b"/\x1b[2J": b"\xed\xa0\x80",
       "/\u202e\x9b\x7f\n".encode(): "\ufeff\u2028\U000e0041\ufffd".encode(), "/\u00e9".encode(): b"composed", "/e\u0301".encode(): b"\\", b"\x00": b"first"}
GOOD = b'{"key":"a","value":"1"}\n'


class Store:
    def __init__(self, api, cluster):
        self.cluster, self.rpc, self.kv = cluster, api.rpc, Client(api, cluster.endpoints[0]).kv

    def put(self, pairs, batch=50):
        puts = [{"request_put": {"key": key, "value": value}} for key, value in pairs.items()]
        for start in range(0, len(puts), batch):
            self.kv.Txn(self.rpc.TxnRequest(success=puts[start:start + batch]), timeout=60)

    def clear(self):
        self.kv.DeleteRange(self.rpc.DeleteRangeRequest(key=b"\0", range_end=b"\0"), timeout=60)

    def contents(self, field="value"):
        return {kv.key: getattr(kv, field) for kv in self.kv.Range(self.rpc.RangeRequest(key=b"\0", range_end=b"\0"), timeout=60).kvs}

    def command(self, *words):
        return [APUSCTL, "--endpoints", self.cluster.endpoints[0], "--command-timeout=60s", "--dial-timeout=60s", *words]

    def ctl(self, *words, stdin=b"", code=0):
        """Standard output, or standard error of a command that must fail."""
        done = subprocess.run(self.command(*words), input=stdin, capture_output=True, timeout=300, env={}, check=False)
        assert done.returncode == code, done.stderr
        return done.stderr if code else done.stdout

    def load(self, text, *flags, code=0):
        return self.ctl("import", "-", *flags, stdin=text, code=code).decode()


@pytest.fixture(scope="module", params=["apus", "etcd35", pytest.param("etcd34", marks=pytest.mark.extended)])
def running(request, api):
    """Its limits are below those that import begins with."""
    with Cluster((request.param,), ["--max-txn-ops=50", "--max-request-bytes=400000"]) as cluster:
        yield Store(api, cluster)


@pytest.fixture
def store(running):
    running.clear()
    return running


def lines(pairs):
    return "".join(json.dumps({"key": key, "value": value}, ensure_ascii=False) + "\n" for key, value in pairs.items()).encode()


def listed(store, *words):
    rows = map(json.loads, store.ctl("ls", "-w", "json", *words).splitlines())
    return [(base64.b64decode(name) if field.endswith("base64") else name.encode(), row["count"])
            for row in rows for field, name in row.items() if field != "count"]


def test_ls_agrees_with_a_model(store):
    draw = random.Random(1)
    keys = {bytes(draw.choices(b"\0//0a\xff", k=draw.randint(1, 6))) for _ in range(600)}
    # So many keys make ls narrow its ranges.
    keys |= {b"\xff\xffa%d/%d" % (number % 3, number) for number in range(10_100)}
    store.put(dict.fromkeys(keys, b""))
    for prefix in (b"", b"/", b"a", b"a/", b"\xff", b"\xff\xffa1/", b"none"):
        names = collections.Counter(key[:key.find(b"/", len(prefix) + 1) + 1] or key for key in keys if key.startswith(prefix))
        assert listed(store, prefix) == sorted(names.items()), prefix


def test_ls_does_not_fetch_the_keys_below(store):
    store.put({b"/%d/%0100d" % (number % 2, number): b"" for number in range(2000)} | {b"/z": bytes(100_000)})
    member, sent = store.cluster.members[0], "etcd_network_client_grpc_sent_bytes_total"
    before = member.metric(sent)
    assert store.ctl("ls") == b"1000  /0/\n1000  /1/\n   1  /z\n"
    assert until(lambda: member.metric(sent) - before) < 20_000


def test_keys_stay_text(store):
    store.put(ODD)
    outputs = [store.ctl("ls"), store.ctl("ls", "-w", "json"), store.ctl("export", "")]
    store.clear()
    outputs.append(store.load(outputs[-1], "--dry-run").partition("Nothing")[0].encode())
    for output in outputs:
        assert output.count(b"\n") == len(ODD) and output.decode().replace("\n", "").isprintable(), output
    assert '{"key":"/\u00e9","value":"composed"}\n'.encode() in outputs[2]


@pytest.mark.parametrize("source", ["export", "get", "indented get"])
def test_a_round_trip_keeps_every_byte(store, source, tmp_path):
    draw = random.Random(2)
    pairs = ODD | {draw.randbytes(8): draw.randbytes(number) for number in range(300)} | {b"/escapes": b'\\"\n' * 70_000}
    store.put(pairs)
    text = store.ctl("export", "") if source == "export" else store.cluster.ctl("get", "", "--prefix", "-w", "json", check=True).stdout.encode()
    (tmp_path / "keys").write_bytes(json.dumps(json.loads(text), indent=2).encode() if source == "indented get" else text)
    store.clear()
    store.ctl("import", tmp_path / "keys")
    assert store.contents() == pairs
    assert json.loads(store.load(text, "-w", "json"))["unchanged"] == len(pairs)
    assert set(store.contents("version").values()) == {1}


@pytest.mark.parametrize("is_compacted", [False, True])
def test_an_export_has_one_revision_or_fails(store, is_compacted):
    store.put({b"%02d" % number: b"x" * 100_000 for number in range(20)}, batch=1)
    whole, revision = store.ctl("export", ""), store.ctl("get", "a", "--print-revision-only").strip()
    with subprocess.Popen(store.command("export", ""), stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0) as process:
        first = process.stdout.read(1)  # The first page does not fit into the pipe.
        store.clear()
        if is_compacted:
            store.ctl("compact", "--current")
        rest, errors = process.communicate(timeout=120)
    if is_compacted:
        assert process.returncode == 1 and re.search(b"has been compacted.*incomplete", errors)
        assert "export that wrote this file has failed" in store.load(first + rest, code=3) and store.contents() == {}
        # The message advises this.
        store.load(b"".join((first + rest).splitlines(keepends=True)[:-1]))
        assert 0 < len(store.contents()) < 20
    else:
        assert first + rest == whole == store.ctl("export", "", "--rev", revision)
        assert len(listed(store, "--rev", revision)) == 20


def test_an_export_that_never_began_is_not_imported(store):
    done = subprocess.run(store.command("export", "", "--rev=1000000000"), capture_output=True, timeout=120, check=False)
    assert done.returncode == 1 and "has failed" in store.load(done.stdout, code=3)


def test_a_killed_export_is_not_imported(api, tmp_path):
    with Cluster(("apus",)) as cluster, open(tmp_path / "keys", "wb") as file:
        store = Store(api, cluster)
        store.put({b"%02d" % number: b"x" * 100_000 for number in range(40)}, batch=1)
        with subprocess.Popen(store.command("export", ""), stdout=subprocess.PIPE, bufsize=0) as process:
            file.write(process.stdout.read(1))  # The first page does not fit into the pipe.
            cluster.members[0].signal(signal.SIGSTOP)
            # The command is killed while it waits for the next page.
            while select.select([process.stdout], [], [], 0.5)[0]:
                file.write(process.stdout.read(1 << 20))
            process.kill()
        file.flush()
        cluster.members[0].signal(signal.SIGCONT)
        assert b"export was interrupted" in store.ctl("import", file.name, code=3)


def test_responses_shrink_when_large_values_follow_small_ones(store):
    store.put({b"%02d" % number: b"x" * (20_000 if number > 20 else 1) for number in range(40)}, batch=1)
    limits = ["--max-recv-bytes=50000", "--max-request-bytes=50000"]
    assert "40 unchanged" in store.load(store.ctl("export", "", *limits), *limits)


def test_a_full_disk_is_named(store):
    store.put(ODD)
    with open("/dev/full", "wb") as full:
        done = subprocess.run(store.command("export", ""), stdout=full, stderr=subprocess.PIPE, timeout=120, check=False)
    assert done.returncode == 1 and b"incomplete: no space left" in done.stderr


def test_files_as_editors_save_them(store):
    # The letter in the middle makes one of the surrogate pairs span two reads.
    pairs = {"b": "\U0001f600" * 20_000 + "x" + "\U0001f600" * 20_000, "a": "\u00fc\r\n\0"}
    text = lines(pairs).decode()
    windows = "\ufeff" + text.replace("\n", " \r\n\r\n")
    for saved in (windows.encode(), windows.encode("utf-16-le"), windows.encode("utf-16-be"), text.strip().replace("\n", "\r").encode(),
                  text.replace("\n", "\n\ufeff").encode(), json.dumps(list(map(json.loads, text.splitlines())), indent=1).encode()):
        store.clear()
        store.load(saved)
        assert store.contents() == {key.encode(): value.encode() for key, value in pairs.items()}
    assert "Save it as UTF-8" in store.load(text.encode("utf-16-le"), code=3)


def test_a_bad_line_is_named_before_anything_is_written(store):
    start = lines({f"k{number}": "" for number in range(200)}).replace(b"\n", b"\r\n") + b"\n"
    for line, problem in {
        b'{"key":"b","value":"1"': "expected a comma or }", b'{"key":"b","value":"1}': "no closing quote", b'{"key":"b","value":1}': "double quotes",
        b'{"key":"b"}': "value is missing", b'{"key":"","value":""}': "key is missing", b"{}": "key is missing", b"\x1b[2J": r'found "\x1b[2J"',
        b'{"key":"b","vaule":""}': 'unknown field "vaule"', b'{"key":"b","value":"","value_base64":""}': "given twice",
        b'{"key":"b","value":"\xfc"}': "not UTF-8", rb'{"key":"b","value":"\udcff"}': "invalid escape", rb'{"key":"C:\Users","value":""}': "invalid escape",
        b'{"key":"b","value_base64":"a b"}': "not base64", b'{"key":"b","value_base64":"YQ==YQ=="}': "not base64", b'{"key":"b","value_base64":"===="}': "not base64",
        b'{"key":"b","value":"","lease":"x"}': "hexadecimal", b'{"key":"k7","value":""}': "also on line 8", b'{"key":"b","value":"\t"}': "control character",
        b'{"key":"Yg==","mod_revision":2,"value":"Yg=="}': "unknown field",
    }.items():
        error = store.load(start + line + b"\n" + GOOD, code=3)
        assert "line 202: " in error and problem in error, line
    assert 'line 202: "big" is too large' in store.load(start + lines({"big": "x" * (2 << 20)}), code=1)
    assert store.contents() == {}


def test_a_file_that_lacks_keys_gets_a_warning(store):
    store.put(ODD)
    for text, warning in ((b"", b"has no keys"), (store.ctl("get", "", "--prefix", "--limit=1", "-w", "json"), b"has left keys out")):
        assert warning in subprocess.run(store.command("import", "-"), input=text, capture_output=True, timeout=120, check=True).stderr


def test_keys_are_overwritten_only_on_request(store):
    store.put({b"b": b"old"})
    text = lines({"a": "1", "b": "new"})
    for flags in ([], ["--dry-run"]):
        assert 'line 2: "b" exists' in store.load(text, *flags, code=1)
    assert store.load(text, "--overwrite", "--dry-run").startswith('create    "a"\noverwrite "b"\n')
    assert "would erase" in store.load(store.ctl("get", "b", "--keys-only", "-w", "json"), "--overwrite", code=3)
    assert store.contents() == {b"b": b"old"}
    store.load(text, "--skip-existing")
    assert store.contents() == {b"a": b"1", b"b": b"old"}
    assert "0 created, 1 overwritten, 1 unchanged" in store.load(text, "--overwrite")
    assert store.contents() == {b"a": b"1", b"b": b"new"}
    store.put({b"empty": b""})
    text = store.ctl("get", "a", "-w", "json") + store.ctl("get", "empty", "-w", "json")
    store.put({b"a": b"2"})
    assert "1 overwritten, 1 unchanged" in store.load(text, "--overwrite")
    assert "would erase" in store.load(text + store.ctl("get", "b", "--keys-only", "-w", "json"), "--overwrite", code=3)


def test_a_full_store_is_not_blamed_on_a_line(api):
    with Cluster(("etcd35",), ["--quota-backend-bytes=1"]) as cluster:
        store = Store(api, cluster)
        store.ctl("put", "a", "1", code=1)
        error = store.load(GOOD, "--dry-run", code=1)
        assert "NOSPACE alarm" in error and "line 1" not in error


def test_a_key_that_the_member_refuses_is_named(store):
    error = store.load(GOOD + lines({"big": "x" * 500_000}), code=1)
    assert 'line 2: "big" is too large' in error and "at least 1 key" in error
    assert store.contents() == {b"a": b"1"}


def test_leases_are_kept_skipped_or_dropped(store):
    lease = store.ctl("lease", "grant", "3600", "--print-id-only").strip()
    store.put({b"a": b"1"})
    store.ctl("put", "lock", "held", "--lease", lease)
    for text in (store.ctl("get", "", "--prefix", "-w", "json"), store.ctl("export", "")):
        store.clear()
        store.load(text)
        assert store.contents("lease") == {b"a": 0, b"lock": int(lease, 16)}
    store.ctl("lease", "revoke", lease)
    store.clear()
    assert 'line 2: "lock" has the lease' in store.load(text, code=1)
    assert store.contents() == {}
    store.load(text, "--leases=skip")
    assert store.contents("lease") == {b"a": 0}
    store.load(text, "--leases=drop")
    assert "1 skipped" in store.load(text, "--skip-existing")
    assert "has the lease" in store.load(text, "--overwrite", code=1)
    assert store.contents("lease") == {b"a": 0, b"lock": 0}


def test_a_user_with_one_prefix_and_a_quota(api):
    with Cluster(("apus",), ["--bcrypt-cost=4"]) as cluster:
        store = Store(api, cluster)
        for command in ("quota set a --keys=2", "user add root:pw", "user add app:pw", "role add app",
                        "role grant-permission app --prefix readwrite a", "user grant-role app app", "auth enable"):
            store.ctl(*command.split())
        assert 'line 2: "b" cannot be read' in store.load(lines({"a1": "", "b": ""}), "--user=app:pw", code=1)
        assert "would exceed the quota" in store.load(lines({"a1": "", "a2": "", "a3": ""}), "--user=app:pw", code=1)
        store.load(GOOD, "--user=app:pw")
        assert store.ctl("export", "a", "--user=app", stdin=b"pw\n") == GOOD
        assert store.ctl("ls", "a", "--user=app:pw") == b"1  a\n"


def test_a_write_of_another_client_during_an_import_survives(api, tmp_path):
    (tmp_path / "keys").write_bytes(lines({f"a{number}": "x" * 1000 for number in range(200)} | {"z": "from the file"}))
    with Cluster(("apus",)) as cluster:
        store = Store(api, cluster)
        # The rate holds the import between its comparison and its last key.
        store.ctl("quota", "set", "a", "--write-rate=1000")
        revision = int(store.ctl("get", "a", "--print-revision-only"))
        with subprocess.Popen(store.command("import", tmp_path / "keys", "--overwrite"), stderr=subprocess.PIPE) as process:
            assert b"spreads these writes" in process.stderr.readline()
            assert process.stderr.readline() == b"The revision before this import is %d.\n" % revision
            store.put({b"z": b"newer"})
            store.ctl("quota", "remove", "a")
            assert b'line 201: "z" was changed by another client' in process.stderr.read()
        assert process.returncode == 1 and store.contents()[b"z"] == b"newer"


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_export_that_is_interrupted_before_its_first_key_is_not_imported(store, number):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        command = ["env", "--default-signal", APUSCTL, f"--endpoints=127.0.0.1:{silent.getsockname()[1]}", "--dial-timeout=60s", "export", ""]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            with silent.accept()[0]:
                process.send_signal(number)
                assert process.wait(15) == -number
            assert store.load(process.stdout.read(), code=3)
