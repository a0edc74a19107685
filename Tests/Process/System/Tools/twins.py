"""Two equal stores, and one command line run on both: with the stock client on one, with apusctl on the other."""

import concurrent.futures
import os
import pathlib
import re
import shlex
import subprocess

from kit import BUILD, ETCDCTL, Cluster

FORMS = ("simple", "json", "fields", "protobuf")


def read_lines(path):
    """Command lines of a file, those with a `*` once for each form of output."""
    for text in pathlib.Path(path).read_text().splitlines():
        if not text or text.startswith("#"):
            continue
        if text.startswith("* "):
            for form in FORMS:
                line = text[2:].replace("{form}", form)
                yield line if form == "simple" else f"-w {form} {line}"
        else:
            yield text


def varint(number):
    out = bytearray()
    while number > 127:
        out.append(number & 127 | 128)
        number >>= 7
    return bytes(out) + bytes([number])


class Twin:
    """A client, a cluster of one member, and what is different in its output for that reason alone."""

    def __init__(self, program, cluster, folder):
        self.program, self.cluster, self.folder = program, cluster, folder
        folder.mkdir()
        member = cluster.members[0]
        header = member.status()["header"]
        self.words = {"member": f"{header['member_id']:x}", "endpoint": member.endpoint, "tmp": str(folder),
                      "down": "127.0.0.1:1", "lease": "0"}
        self.names = [(member.peer_url, "<peer>"), (member.endpoint, "<endpoint>"), (str(folder), "<tmp>")]
        self.keep("member", header["member_id"])
        self.keep("cluster", header["cluster_id"])

    def keep(self, name, number):
        """Takes an id for its name in all forms from here on."""
        forms = [f"{number:016x}", f"{number}", f"{number:x}", varint(number), varint(number & (2**64 - 1))]
        # Short ones stand in other numbers as well, and are the same on both sides.
        self.names = [(form, f"<{name}>") for form in forms if len(form) > 6] + self.names

    def run(self, line):
        text, _, given = line.partition(" <<< ")
        words = [re.sub(r"\{(\w+)\}", lambda match: self.words[match[1]], word) for word in shlex.split(text)]
        environment = {"PATH": "/usr/bin:/bin"}
        while words and re.fullmatch(r"ETCDCTL_\w+=.*", words[0]):
            name, _, value = words.pop(0).partition("=")
            environment[name] = value
        if not any(word.startswith("--endpoints") for word in words):
            words.insert(0, f"--endpoints={self.words['endpoint']}")
        # The text as Python reads it, with bytes for \xNN.
        stdin = eval(given).encode("latin-1") if given else b""
        try:
            # Errors use the name that the program was called by.
            done = subprocess.run(["etcdctl", *words], executable=self.program, input=stdin, capture_output=True, check=False,
                                  timeout=60, env=environment, cwd=self.folder)
        except subprocess.TimeoutExpired:
            return b"", b"hangs", None
        granted = re.search(rb'^lease ([0-9a-f]{16}) granted|"ID"(?::| : )(\d+)\D+"TTL"', done.stdout)
        if granted:
            lease = int(granted[1], 16) if granted[1] else int(granted[2])
            self.words["lease"] = f"{lease:x}"
            self.keep("lease", lease)
        added = re.search(rb"^Member +([0-9a-f]+) added", done.stdout)
        if added:
            self.words["added"] = added[1].decode()
            self.keep("added", int(added[1], 16))
        return self.plain(done.stdout), self.plain(done.stderr), done.returncode

    def plain(self, output):
        for text, name in self.names:
            output = output.replace(text if isinstance(text, bytes) else text.encode(), name.encode())
        return output


def twins(folder, kind="apus"):
    """Runs lines on two new clusters; yields a function that takes a line and gives both outcomes."""
    return _Pair(folder, kind)


class _Pair:
    def __init__(self, folder, kind):
        self.folder, self.kind = folder, kind

    def __enter__(self):
        self.clusters = [Cluster((self.kind,)), Cluster((self.kind,))]
        self.pool = concurrent.futures.ThreadPoolExecutor(2)
        list(self.pool.map(Cluster.start, self.clusters))
        programs = [ETCDCTL["3.5"], os.environ.get("APUSCTL", BUILD / "apusctl")]
        sides = [Twin(program, cluster, self.folder / name)
                 for name, program, cluster in zip(("stock", "ours"), programs, self.clusters)]
        return lambda line: tuple(self.pool.map(lambda side: side.run(line), sides))

    def __exit__(self, *_):
        self.pool.shutdown()
        for cluster in self.clusters:
            cluster.__exit__()
