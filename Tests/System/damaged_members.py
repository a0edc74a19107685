"""What the tests of damage and repair share."""

import base64
import http.client
import json
import os
import subprocess
import urllib.error
import urllib.request

from harness import APUSUTL

SHORT, LONG = "short-secret", "long-secret" + "x" * 2000


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def request(member, path, body=None):
    data = None if body is None else json.dumps(body).encode()
    try:
        with urllib.request.urlopen(member.client_url + path, data, timeout=10) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def get(member, key):
    status, text = request(member, "/v3/kv/range", {"key": encoded(key)})
    return base64.b64decode(json.loads(text)["kvs"][0]["value"]).decode() if status == 200 else status


def apusutl(*arguments):
    return subprocess.run([APUSUTL, *map(str, arguments)], capture_output=True, text=True, timeout=60, check=False)


PATIENCE = 90
# A member replaces its process twice during a repair, possibly in the middle of a response.
RESTARTING = (OSError, http.client.HTTPException)


def flip_in_wal(member, text):
    path = max((member.data / "member" / "wal").glob("*.wal"))
    with open(path, "r+b") as file:
        at = file.read(1 << 20).index(text.encode())
        os.pwrite(file.fileno(), b"?", at)
