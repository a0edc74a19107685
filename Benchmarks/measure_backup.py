"""What continuous backup costs puts, and how fast a backup is replayed. Too noisy for a test."""

import argparse
import os
import pathlib
import re
import statistics
import subprocess
import tempfile
import time

from figures import Figures
from kit import APUSUTL, Cluster
from kit.backups import backup_json, wait_archived
from kit.load import LARGE_QUOTA, at_own_addresses, bench, drive, fill, settle

PUTS = ["put", "--connections=16", "--streams=64"]


def cost(rounds: int, seconds: int) -> None:
    """Alternates between three members with and without backup. Each round has a new cluster, so that no archiver is at work beside it."""
    figures: dict[str, list[Figures]] = {"off": [], "on": []}
    for _ in range(rounds):
        for state, results in figures.items():
            with tempfile.TemporaryDirectory() as folder, at_own_addresses("apus", flags=[f"--backup-to=file://{folder}"] * (state == "on")) as cluster:
                leader = cluster.leader()
                fill(leader.endpoint, 100_000)
                settle(cluster, leader.endpoint)
                results.append(drive(cluster, leader.endpoint, PUTS, seconds))
                if state == "on":
                    # A backup that skips entries would be cheap for the wrong reason.
                    wait_archived(leader, f"file://{folder}")
                    gaps = backup_json("list", f"file://{folder}")[0]["histories"][0]["gaps"]
                    assert not gaps, gaps
    print("| Backup | Puts per second, median | Lowest | Highest | CPU time of three members per put |\n| --- | --- | --- | --- | --- |")
    medians = {}
    for state, results in figures.items():
        rates = [each["rate"] for each in results]
        medians[state] = statistics.median(rates)
        cpu = statistics.median(each["cpu_us"] for each in results)
        print(f"| {state} | {medians[state]:,.0f} | {min(rates):,.0f} | {max(rates):,.0f} | {cpu:.1f} µs |")
    print(f"\nBackup costs {1 - medians['on'] / medians['off']:.1%} of the throughput.\n")


def timed(*arguments: str) -> tuple[float, float]:
    """The seconds that a backup command takes, and its highest anonymous RSS in MiB, sampled every 20 ms."""
    began, peak = time.monotonic(), 0
    with subprocess.Popen([APUSUTL, "backup", *arguments], stdout=subprocess.DEVNULL) as process:
        while process.poll() is None:
            found = re.search(r"RssAnon:\s+(\d+)", pathlib.Path(f"/proc/{process.pid}/status").read_text())
            peak = max(peak, int(found[1]) if found else 0)
            time.sleep(0.02)
    assert process.returncode == 0, arguments
    return time.monotonic() - began, peak / 1024


def replay(entries: int) -> None:
    """Replays puts of 256 bytes to 100,000 keys onto an empty snapshot, and four times as many to show how time and memory grow."""
    print("| Command | Entries | Seconds | Entries per second | Anonymous RSS |\n| --- | --- | --- | --- | --- |")
    for count in (entries, 4 * entries):
        with tempfile.TemporaryDirectory() as folder:
            url = f"file://{folder}/backup"
            with Cluster(("apus",), flags=[*LARGE_QUOTA, f"--backup-to={url}", f"--backup-buffer-bytes={1 << 30}"]) as cluster:
                member = cluster.leader()
                wait_archived(member, url)
                bench(member.endpoint, *PUTS, "--key-space=100000", "--value-size=256", f"--total={count}")
                wait_archived(member, url)
            [history] = backup_json("list", url)[0]["histories"]
            assert history["snapshots"] == 1 and not history["gaps"], history
            os.sync()
            for command, flags in (("restore", [f"--output={folder}/restored.db"]), ("verify", []), ("log", [])):
                seconds, memory = timed(command, url, *flags)
                print(f"| `{command}` | {count:,} | {seconds:.1f} | {count / seconds:,.0f} | {memory:.0f} MiB |", flush=True)


def listing(count: int) -> None:
    """Lists a history of empty files with valid names, a thousand to a folder."""
    with tempfile.TemporaryDirectory() as folder:
        history = pathlib.Path(folder, "0000000000000001", "0001-00000001")
        for index in range(count + 1):
            position = f"{index:016x}-{index + 1}-{1_800_000_000_000 + 600 * index}-00000001-8e9e05c52164694d"
            file = history / (f"log/{index // 1000 * 1000 + 1:016x}-1/{position}-{index:x}.log.zst" if index else f"snapshots/{position}.db.zst")
            file.parent.mkdir(parents=True, exist_ok=True)
            file.touch()
        assert backup_json("list", f"file://{folder}")[0]["histories"][0]["logFiles"] == count
        seconds, memory = timed("list", f"file://{folder}")
    print(f"\nListing {count:,} files takes {seconds:.1f} s and {memory:.0f} MiB.")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=["cost", "replay", "listing"])
    parser.add_argument("--rounds", type=int, default=5, help="of the cost, for each of off and on")
    parser.add_argument("--seconds", type=int, default=5, help="of each round")
    parser.add_argument("--entries", type=int, default=500_000, help="of the shorter replay")
    parser.add_argument("--files", type=int, default=200_000, help="of the listing")
    options = parser.parse_args()
    if options.only in (None, "cost"):
        cost(options.rounds, options.seconds)
    if options.only in (None, "replay"):
        replay(options.entries)
    if options.only in (None, "listing"):
        listing(options.files)
