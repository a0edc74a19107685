"""Runs `apusctl doctor` and reads its report."""

import json
import subprocess

from .paths import BUILD


def doctor(cluster, *flags, endpoints=None, environment=None):
    """Its exit code, and its checks by name."""
    done = subprocess.run(
        [str(BUILD / "apusctl"), "--endpoints", ",".join(endpoints or cluster.endpoints), "doctor", "-w", "json",
         "--interval=500ms", *flags], capture_output=True, text=True, timeout=30, check=False,
        env={"PATH": "/usr/bin:/bin", **(environment or {})})
    assert done.stdout, done.stderr
    answer = json.loads(done.stdout)
    assert (done.returncode == 0) == answer["healthy"], done.stdout
    return done.returncode, {check["check"]: check for check in answer["checks"]}


def findings(checks):
    return [finding["finding"] for check in checks.values() for finding in check["findings"]
            # What the disk and the processor of the test's machine do is not ours to judge.
            if check["check"] not in ("disk", "load", "network")]
