"""Reads the continuous backup of a test's cluster with `apusutl backup`."""

import json
import subprocess

from harness import APUSUTL, until


def backup(*arguments, environment=None, timeout=120):
    return subprocess.run([str(APUSUTL), "backup", *map(str, arguments)], capture_output=True, text=True,
                          env=environment, timeout=timeout, check=False)


def backup_json(*arguments, **settings):
    """The objects that a successful command prints, one per line."""
    done = backup(*arguments, "-w", "json", **settings)
    assert done.returncode == 0, done.stdout + done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


def wait_archived(member, url, *flags, timeout=60):
    """Waits until all that `member` has applied can be restored. Returns the newest point."""
    index = member.status()["raftAppliedIndex"]

    def newest_point():
        histories = backup_json("list", url, "--history=newest", *flags)[0]["histories"]
        points = [each["last"] for history in histories for each in history["ranges"]]
        return next((point for point in points if point["raftIndex"] >= index), None)

    return until(newest_point, timeout, f"backup of entry {index}", despite=AssertionError)
