"""A member refuses a flag's value or serves with it, but never crashes. The flags come from `apus --help`."""

import contextlib
import json
import re
import signal
import subprocess

import pytest
from kit import BUILD, PROGRAMS, ROOT, Cluster, Crashed, http2, poll
from kit.boundaries import (
    BREADTHS,
    DURATIONS,
    FLOATS,
    INTEGERS,
    NUMBERS,
    QUICK,
    TEXTS,
    call,
    naming,
    own_network,
    texts_for,
)
from kit.client import get
from kit.crashes import crash_in

REFERENCE = (ROOT / "docs/flags.md").read_text()  # It is generated from the same tables.
# These values ask for a member that cannot serve the requests below. It must only stay alive.
UNABLE = re.compile(r"max-request-bytes=1$|max-txn-ops=0|quota-backend-bytes=1$|unsafe-sync-delay=\d{4}|enable-grpc-gateway=false|host-whitelist=.|"
                    r"listen-client(-http)?-urls=|permanent-learner=true")
# Texts that contain numbers.
COMPOUND = {"auto-compaction-retention": [value for pair in zip(NUMBERS, DURATIONS) for value in pair],
            "log-rotation-config-json": [json.dumps(dict.fromkeys(["maxsize", "maxage", "maxbackups"], number))
                                         for number in [2**40, *INTEGERS]],
            "auth-token": [f"jwt,sign-method=HS256,priv-key=secret,ttl={value}" for value in DURATIONS] + TEXTS}


@pytest.fixture(autouse=True)
def isolated():
    with own_network():
        yield


def flag_table():
    def values(name, default):
        if default in ("true", "false"):
            return ["true" if default == "false" else "false"]
        return texts_for(name) if default.startswith("'") else NUMBERS if default.isdigit() else DURATIONS

    text = subprocess.check_output([PROGRAMS["apus"], "--help"], text=True, stderr=subprocess.STDOUT)
    table = {name: values(name, default) for name, default in re.findall(r"^  --(\S+) (.*)", text, re.MULTILINE)}
    assert table["max-request-bytes"] is NUMBERS and table["scrub-interval"] is DURATIONS and len(table) > 100
    return table | COMPOUND


@contextlib.contextmanager
def started(settings, kind="apus", timeout=60):
    """A member with these settings, once it is healthy, has exited, or has used up the time."""
    cluster = Cluster((kind,), QUICK)
    member = cluster.members[0]
    cluster.prefix = ["env", "-C", str(cluster.folder)]
    (cluster.folder / "secret").write_text("secret")
    if kind == "apus":
        # Without these, some flags have no effect.
        (cluster.folder / "backup").mkdir()
        member.flags = [f"--backup-to=file://{cluster.folder}/backup", "--compatible-with=auto", "--space-policy=auto",
                        "--enable-log-rotation", "--log-outputs=stderr,file.log", "--feature-gates=CompactHashCheck=true"]
    member.flags += [f"--{setting}" for setting in settings]
    try:
        member.start()
        poll(lambda: member.process.poll() is not None or get(member.client_port, "/health", timeout=timeout)[0] == 200,
             timeout, despite=OSError, interval=0.01)
        yield member
    finally:
        cluster.__exit__()


def exercise(member):
    put = {"key": "YQ==", "value": "YQ==", "lease": call(member, "lease/grant", TTL=600)["ID"]}
    with contextlib.closing(http2.Connection(member.endpoint)) as watcher:
        watcher.send_all(b"/etcdserverpb.Watch/Watch", [b"\n\5\n\1a\x20\1"])
        call(member, "kv/put", **put)
        revision = call(member, "kv/txn", success=[{"request_put": put}])["header"]["revision"]
    get(member.client_port, "/v3/kv/compaction", "POST", body=json.dumps({"revision": revision}))
    assert call(member, "kv/range", key="YQ==")["kvs"][0]["version"] == "2"
    call(member, "maintenance/status")
    call(member, "auth/user/add", name="root", password="a")
    call(member, "auth/user/grant", user="root", role="root")
    call(member, "auth/enable")
    get(member.client_port, "/v3/auth/authenticate", "POST", body='{"name":"root","password":"a"}')
    assert member.metric("etcd_server_has_leader") == 1


def refusal(settings):
    """The error with which a member exits, or None if it serves."""
    is_unable = any(map(UNABLE.match, settings))
    with started(settings, timeout=1 if is_unable else 60) as member:
        was_running = member.process.poll() is None
        if was_running and not is_unable:
            with naming(member, settings):
                exercise(member)
            assert member.stop(60) in (0, -signal.SIGTERM), f"{settings!r:.300}: {crash_in(member.log_text())}"
        else:
            assert (member.process.poll() or 0) >= 0, f"{settings!r:.300}: {crash_in(member.log_text())}"
        lines = member.log_text().partition("Usage:")[0].splitlines()
        return None if was_running else "".join(lines[-1:]) + "\n"


def failures(settings):
    """Tries the settings together, to save starts. It drops one that a refusal names, or else divides them."""
    found = []
    try:
        if not settings or not (error := refusal(settings)):
            return []
        for setting in settings:
            if re.search(rf"(flag |-)-{setting.partition('=')[0]}(?![\w-])", error):
                return failures([each for each in settings if each != setting])
    except (AssertionError, Crashed) as error:
        found = [f"{settings!a:.300}: {crash_in(str(error)) or error}"]
    half = len(settings) // 2
    return (half and failures(settings[:half]) + failures(settings[half:])) or found


@BREADTHS
def test_every_flag(is_full):
    table = flag_table()
    retired = {name: texts_for(name)[:2] for name in re.findall(r"^\| `--([\w-]+)`", REFERENCE, re.MULTILINE)}
    groups = {}
    for name, values in (retired | table if is_full else table).items():
        for value in values if is_full else values[1:2] if values is texts_for(name) else values[:4]:
            setting = f"{name}={value}"
            group = setting if is_full or UNABLE.match(setting) else (values is TEXTS, value)
            groups.setdefault(group, []).append(setting)
    found = [failure for settings in groups.values() for failure in failures(settings)]
    assert not found, "\n".join(found)


@pytest.mark.extended
def test_numbers_with_which_etcd_serves_are_accepted():
    def etcd_serves(setting):
        with started([setting], "etcd35", timeout=5) as member, contextlib.suppress(OSError, AssertionError):
            return call(member, "kv/put", key="YQ==")
        return False

    known = subprocess.run([PROGRAMS["etcd35"], "--help"], capture_output=True, text=True, check=False)
    settings = [f"{prefix}{name}={value}" for name, values in flag_table().items() if values in (NUMBERS, DURATIONS)
                for prefix in ("", "experimental-") if f"--{prefix}{name} " in known.stdout + known.stderr for value in values[:6]]
    assert len(settings) > 100 and etcd_serves("max-wals=1")
    assert [setting for setting in settings if refusal([setting]) and etcd_serves(setting)] == []


@BREADTHS
def test_every_key_of_cluster_conf(tmp_path, is_full):
    keys = re.findall(r"^\| `(members: )?([a-z][\w-]+)`", REFERENCE.partition("launcher's cluster.conf")[2], re.MULTILINE)
    assert ("", "restart") in keys and ("members: ", "peer-url") in keys

    def check(top, own):
        def mapping(fields):
            return "{" + ", ".join(f"{key}: {value}" for key, value in fields.items()) + "}"

        member = mapping({"name": "m", "client-url": '"http://127.0.0.1:1"', "peer-url": '"http://127.0.0.1:2"'} | own)
        text = mapping({"data-dir": "data", "members": f"[{member}]"} | top)
        (tmp_path / "cluster.conf").write_text(text, errors="replace")
        done = subprocess.run([BUILD / "launcher", "check"], cwd=tmp_path, capture_output=True, errors="replace", timeout=60,
                              check=False)
        assert done.returncode in (0, 1), f"{text:.500}: {crash_in(done.stderr)}"
        return done.returncode

    assert check({}, {}) == 0
    shapes = ["null", "[]", "{}", "[{}]", "[" * 2000 + "]" * 2000, "&a [*a]", ".nan", FLOATS[0], *NUMBERS[:2]]
    count = None if is_full else 3
    for is_of_member, key in keys:
        for value in shapes[:count] + [f"'{text}'" for text in texts_for(key)[:count]]:
            check(*(({}, {key: value}) if is_of_member else ({key: value}, {})))
    # The launcher reports all mistakes of a file, so one file can have a value for each flag.
    table = {name: values for name, values in flag_table().items() if name != "name"}
    for position in range(len(TEXTS))[:count]:
        check({}, {name: f"'{values[position % len(values)]}'" for name, values in table.items()})
    for value in (shapes[:4] + shapes[6:])[:count]:
        check({}, dict.fromkeys(table, value))
