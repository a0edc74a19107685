"""The time from a backup in a distant bucket to a member that serves, compared with etcd's restore of a snapshot.

It needs about seven times the store's size in $TMPDIR.
"""

import argparse
import contextlib
import http.server
import os
import pathlib
import subprocess
import tempfile
import time
import urllib.parse
from collections.abc import Iterator

from kit import APUSCTL, APUSUTL, ETCDUTL, Cluster, open_channel
from kit.backups import histories, wait_archived
from kit.load import LARGE_QUOTA, change, field
from kit.s3_servers import KEYS, serving

# Two records with such a value fill a page of a snapshot.
RECORD_BYTES, VALUE_BYTES, LOG_VALUE_BYTES = 2048, 1950, 256
TIMEOUT = 1800


@contextlib.contextmanager
def bucket(root: pathlib.Path, delay: float) -> Iterator[str]:
    """Serves a folder as a read-only bucket. Unlike a real server, it takes almost no CPU time from the restore."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

        def do_GET(self) -> None:
            time.sleep(delay)
            url = urllib.parse.urlsplit(self.path)
            if key := url.path[1:].partition("/")[2]:
                self.send_object(root / key)
            else:
                self.send_listing(dict(urllib.parse.parse_qsl(url.query)))

        def send_object(self, path: pathlib.Path) -> None:
            size = path.stat().st_size
            first, last = map(int, self.headers.get("Range", f"0-{size}").removeprefix("bytes=").split("-"))
            count = min(last + 1, size) - first
            self.send_response(206)
            self.send_header("Content-Range", f"bytes {first}-{first + count - 1}/{size}")
            self.send_header("Content-Length", str(count))
            self.end_headers()
            with path.open("rb") as file:
                self.connection.sendfile(file, first, count)

        def send_listing(self, query: dict[str, str]) -> None:
            prefix, rows = query["prefix"], set()
            for path in root.rglob("*"):
                key = str(path.relative_to(root))
                if path.is_file() and key.startswith(prefix):
                    cut = key.find("/", len(prefix)) if "delimiter" in query else -1
                    rows.add(f"<CommonPrefixes><Prefix>{key[:cut + 1]}</Prefix></CommonPrefixes>" if cut >= 0 else
                             f"<Contents><Key>{key}</Key><Size>{path.stat().st_size}</Size></Contents>")
            body = f"<ListBucketResult>{''.join(rows)}</ListBucketResult>".encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

    with serving(Handler) as endpoint:
        yield endpoint


def fill(endpoint: str, keys: int) -> None:
    """Puts values that compress to about half their size. Those of apus-bench are all equal, and would leave nothing to download."""
    with open_channel(endpoint) as channel:
        transaction = channel.unary_unary("/etcdserverpb.KV/Txn")
        for first in range(0, keys, 128):
            puts = (field(1, b"/objects/%08d" % key) + field(2, os.urandom(VALUE_BYTES // 2).hex().encode()) for key in range(first, first + 128))
            transaction(b"".join(field(2, field(2, put)) for put in puts), timeout=TIMEOUT)


def prepare(root: pathlib.Path, mebibytes: int, entries: int) -> int:
    """Writes a backup with one snapshot and a log, and a plain snapshot of its last state. Returns that state's revision."""
    url, keys = f"file://{root}/backup", (mebibytes << 20) // RECORD_BYTES
    with Cluster(("apus",), flags=LARGE_QUOTA) as cluster:
        [member] = cluster.members
        fill(member.endpoint, keys)
        member.stop(TIMEOUT)
        member.flags = [f"--backup-to={url}", "--backup-buffer-bytes=1GiB"]
        member.start().wait_ready(TIMEOUT)
        wait_archived(member, url, timeout=TIMEOUT)
        change(member.endpoint, 100_000, entries, LOG_VALUE_BYTES)
        revision = wait_archived(member, url, timeout=TIMEOUT)["revision"]
        subprocess.run([APUSCTL, "--endpoints", member.endpoint, "snapshot", "save", root / "snapshot.db"], capture_output=True, check=True)
    [history] = histories(url)
    assert history["snapshots"] == 1 and not history["gaps"], history
    print(f"A snapshot of {mebibytes:,} MiB, and {entries:,} later puts in {history['logFiles']:,} log files. "
          f"The backup has {history['bytes'] >> 20:,} MiB, and etcd's snapshot {(root / 'snapshot.db').stat().st_size >> 20:,} MiB.\n")
    return revision


def measure(kind: str, endpoint: str, revision: int) -> str:
    """Returns the cells of a row. The start ends with the first successful write."""
    cluster = Cluster((kind,), flags=LARGE_QUOTA)
    [member] = cluster.members
    flags = ["--data-dir", member.data, "--name", member.name, "--initial-cluster", cluster.initial_cluster,
             "--initial-advertise-peer-urls", member.peer_url]
    file = cluster.folder / "snapshot.db"
    commands = [[APUSUTL, "backup", "restore", "s3://bucket/backup", "--s3-endpoint", endpoint, "--bump-revision=0", *flags]] if kind == "apus" else [
        ["curl", "-sSf", "-o", file, f"{endpoint}/bucket/snapshot.db"], [ETCDUTL, "snapshot", "restore", file, *flags]]
    try:
        os.sync()
        began = time.monotonic()
        for command in commands:
            subprocess.run(command, env=KEYS | {"AWS_EC2_METADATA_DISABLED": "true"}, stdout=subprocess.DEVNULL, check=True)
        restored = time.monotonic()
        member.start().wait_ready(TIMEOUT)
        cluster.ctl("put", "serving", "yes", "--command-timeout=10m", timeout=TIMEOUT, check=True)
        serves = time.monotonic()
        assert member.status()["header"]["revision"] == revision + 1
    finally:
        cluster.__exit__()
    return f"{restored - began:.1f} s | {serves - restored:.1f} s | {serves - began:.1f} s"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mebibytes", type=int, default=2048, help="of the snapshot before compression")
    parser.add_argument("--entries", type=int, default=1_000_000, help="of the log after the snapshot")
    parser.add_argument("--delay", type=int, default=30, help="of each request, in milliseconds")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, bucket(pathlib.Path(folder), options.delay / 1000) as address:
        last_revision = prepare(pathlib.Path(folder), options.mebibytes, options.entries)
        ours, theirs = (measure(kind, address, last_revision) for kind in ("apus", "etcd35"))
    print("| Tools | Download and restore | Start | Total |\n| --- | --- | --- | --- |")
    print(f"| `apusutl backup restore`, Apus | {ours} |\n| `curl`, `etcdutl snapshot restore`, etcd 3.5 | {theirs} |")
