"""Sets quotas and reads usage reports."""

import base64
import json
import subprocess

import grpc
from kit import APUSCTL

APP = ("--user", "app:pw")


def apusctl(cluster, *words, at=None, fails=False):
    """The command's output, or its error message if it is expected to fail."""
    done = subprocess.run([APUSCTL, "--endpoints", at.endpoint if at else ",".join(cluster.endpoints), *words],
                          capture_output=True, text=True, timeout=60, check=False, env={})
    assert (done.returncode != 0) == fails, done.stdout + done.stderr
    return done.stderr if fails else done.stdout


def rows(cluster, *words, at=None):
    return {base64.b64decode(row["name"]): row for row in json.loads(apusctl(cluster, *words, "-w", "json", at=at))["rows"]}


def refusal(call, *arguments, **options):
    """The message with which a quota refuses the call; None if it succeeds."""
    try:
        call(*arguments, timeout=20, **options)
    except grpc.RpcError as error:
        assert error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED and "quota of prefix" in error.details(), error
        return error.details()
    return None


def set_quota(cluster, clients, prefix, *flags):
    apusctl(cluster, "quota", "set", prefix, *flags)
    for client in clients:
        # After a linearizable read, the member has applied the definition.
        client.get(b"any", timeout=20)
