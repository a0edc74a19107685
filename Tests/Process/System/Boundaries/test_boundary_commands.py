"""No value of a flag or an argument crashes a tool. The commands and their flags come from each tool's help."""

import concurrent.futures
import contextlib
import os
import re
import shutil
import signal
import subprocess
import tempfile

import pytest
from kit import BUILD, PATH, Cluster, free_ports
from kit.backups import wait_archived
from kit.boundaries import (
    BREADTHS,
    DURATIONS,
    FLOATS,
    NUMBERS,
    QUICK,
    TEXTS,
    naming,
    own_network,
    populate,
    texts_for,
)
from kit.crashes import crash_in

# Arguments with which a command gets past its first checks, if `a` for each one that it requires is not enough.
ORDINARY = {
    "apusctl (put|get|del|watch|elect)": "a b",
    "apusctl (lease (?!list).*|move-leader|member (remove|promote))": "7",
    "apusctl compaction": "1",
    "apusctl member (add|update)": "7 --peer-urls={peer}",
    "apusctl role grant-permission": "a read a b",
    "apusctl user add": "b:b",
    "apusctl quota set": "q --keys=1000000",
    "apusctl member verify": "m1",
    "apusctl doctor": "--interval=0s",
    "apusctl usage": "a",
    "apusctl top": "--count=2 --interval=100ms",
    "apusctl check perf": "--duration=100ms",
    "apusctl make-mirror": "{endpoint} --prefix=a --dest-prefix=m",
    "apusctl undo": "--prefix=a --to-revision=3",
    "apus.tl snapshot restore": "a.db --data-dir=new --bump-revision=1 --mark-compacted",
    "apus.tl (snapshot status|hashkv)": "a.db",
    "apusutl (dump .*|check)": "data",
    "apusutl recover": "data --data-dir=new",
    "apusutl salvage": "new --data-dir=data",
    "apusutl export": "--data-dir=data --output-dir=new",
    "apusutl defrag": "--data-dir=data",
    "apusutl migrate": "--data-dir=data --target-version=3.6",
    "apusutl snapshot save": "new --data-dir=data",
    "apusutl backup restore": "{backup} --data-dir=new",
    "apusutl backup .*": "{backup}",
    "apusutl cert init": "a=127.0.0.1 --dir=new",
    "apusutl cert member": "a=127.0.0.1 --dir=certs",
    "apusutl cert (client|renew)": "root --dir=certs",
    "apusutl cert (show|settings)": "certs",
    "apus (gateway|grpc-proxy) start": "--endpoints={endpoint},127.0.0.1:1 --listen-addr=127.0.0.1:0",
    "apus-bench compare": "--against={endpoint} --rounds=1 --key-space=100 --duration=0.001",
    "apus-bench kubernetes": "--nodes=10 --duration=0.01",
    "apus-bench watch": "--watchers=2 --duration=0.01",
    "apus-bench .*": "--duration=0.01",
    "launcher (stop|kill|restart|pause|resume|logs|isolate|heal)": "a",
    "launcher delay": "1s a",
}


def output(command, *more):
    return subprocess.check_output([BUILD / command[0], *command[1:], *more], text=True)


def flags_in(text):
    """The flags that take a value, with the values to try."""
    flags = {}
    for name, kind, rest in re.findall(r"^ {2,6}(?:-\w, )?(--?[\w-]+) (<\S+>|\w+)(.*(?:\n {8,}.*)*)", text, re.MULTILINE):
        # ArgumentParser's help shows no types, only defaults.
        default = re.search(r"\(default:\s+\d+(\.\d+)?\)", rest)
        flags[name] = (DURATIONS if kind == "duration" else FLOATS + DURATIONS if default and default[1]
                       else NUMBERS if default or kind == "int" else texts_for(name))
    return flags


def commands(command):
    """Each command that has no subcommands, with its help."""
    text = output(command, "--help")
    lists = "".join(re.findall(r"^[\w -]*commands:\n((?:  .*\n)+)", text, re.MULTILINE | re.IGNORECASE))
    names = re.findall(r"^  ([a-z][\w-]*)", lists, re.MULTILINE)
    if not names:
        yield command, text
    for name in names:
        yield from commands([*command, name])


def cases(program, places, is_full):
    def chosen(values):
        return values if is_full else values[1:2] if values is TEXTS else values[:3]

    seen = set()
    for command, text in commands(program.split()):
        name = " ".join(command)
        usage = re.search(r"(?i)usage:\s+(.*)", text)[1]
        required = "a " * re.sub(r"\[.*?\]|--\S+ \S+", "", usage).count("<")
        words = next((words for pattern, words in ORDINARY.items() if re.fullmatch(pattern, name)), required)
        words = words.format(**places).split()
        if program in ("apusctl", "apus-bench"):
            words.append(f"--endpoints={places['endpoint']}")
        if name == "apusctl get":
            text += output(command[:1], "options")
        for flag, values in flags_in(text).items():
            # Many commands share a flag. CI tries it with the first one, unless it is an integer.
            if is_full or flag not in seen or (values is NUMBERS and program != "apus-bench"):
                seen.add(flag)
                others = [word for word in words if not (word.startswith("--to-") and flag.startswith("--to-"))]
                yield from ([*command, *others, f"{flag}={value}"] for value in chosen(values))
        arguments = [word for word in words if not word.startswith("--")]
        for place, word in enumerate(arguments):
            values = NUMBERS + ["f" * 16] if word.isdigit() else texts_for("endpoint" if word == places["endpoint"] else "")
            for value in chosen(values):
                yield [*command, *words[len(arguments):], *(["--"] if value.startswith("-") else []),
                       *arguments[:place], value, *arguments[place + 1:]]


def run(words, files, patience):
    """Runs a command in a copy of the files. Returns its exit code and its errors."""
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile("w+", errors="replace") as errors:
        for file in files.iterdir():
            if file.name == "cluster.conf" or any(word.rpartition("=")[2] == file.name for word in words):
                subprocess.run(["cp", "-r", "--sparse=always", file, folder], check=True)
        process = subprocess.Popen([BUILD / words[0], *words[1:]], cwd=folder, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                   stderr=errors, env={"PATH": PATH, "TMPDIR": folder, "HOME": folder}, start_new_session=True)
        # Many commands rightly run for ever. One that is ended too early only tests less.
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(patience)
        process.terminate()
        try:
            process.wait(30 if words[0] == "launcher" else patience)  # It has members to stop.
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
        code = process.wait()
        errors.seek(0)
        return code, errors.read()


@BREADTHS
@pytest.mark.parametrize("program, sample", [("apusctl", "--dial-timeout=0s"), ("apusutl", "--to-revision=0"), ("launcher", "--timeout=0"),
                                             ("apus-bench", "--rate=nan"), ("apus gateway", "--retry-delay=0s"),
                                             pytest.param("apus grpc-proxy", "--dial-keepalive-time=0s", marks=pytest.mark.extended)])
def test_every_command(program, sample, is_full, tmp_path):
    files, backup = tmp_path / "files", f"file://{tmp_path}/backup"
    for name in ("files", "backup"):
        (tmp_path / name).mkdir()
    with own_network(), Cluster(("apus",), [*QUICK, f"--backup-to={backup}"]) as cluster:
        member = cluster.members[0]
        populate(member)
        cluster.ctl("snapshot", "save", files / "a.db", check=True)
        if program == "apusutl":
            wait_archived(member, backup)
            member.stop()
            shutil.copytree(member.data, files / "data")
            output([program], "cert", "init", f"--dir={files}/certs")
        if program == "launcher":
            client, peer = (f'"http://127.0.0.1:{port}"' for port in free_ports(2))
            (files / "cluster.conf").write_text(f"data-dir: data\nmembers: [{{name: a, client-url: {client}, peer-url: {peer}}}]")
        lines = list(cases(program, {"endpoint": member.endpoint, "peer": member.peer_url, "backup": backup}, is_full))
        assert any(sample in words for words in lines)
        with concurrent.futures.ThreadPoolExecutor(1 if program == "launcher" else 3) as pool:
            results = list(pool.map(lambda words: run(words, files, 3 if is_full else 1), lines))
        crashes = [f"{words!a:.300}: {code} {crash_in(errors)}" for words, (code, errors) in zip(lines, results)
                   if crash_in(errors) or (code < 0 and -code not in (signal.SIGTERM, signal.SIGKILL))]
        assert not crashes, "\n".join(crashes)
        if program != "apusutl":
            with naming(member, "the end"):
                member.metrics()


def test_a_revision_cannot_be_bumped_beyond_its_type(tmp_path):
    with Cluster(("apus",), QUICK) as cluster:
        cluster.ctl("snapshot", "save", tmp_path / "a.db", check=True)
    restore = ["apusutl", "snapshot", "restore", "--skip-hash-check", "--mark-compacted", f"--bump-revision={2**62}"]
    output(restore, tmp_path / "a.db", f"--data-dir={tmp_path}/first")
    code, errors = run([*restore, f"{tmp_path}/first/member/snap/db"], tmp_path, 60)
    assert code > 0 and "give a lower number" in errors, errors
