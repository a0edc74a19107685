"""What the tests of damage and repair share."""

import base64
import contextlib
import http.client
import http.server
import json
import os
import subprocess
import threading
import urllib.error
import urllib.request

from .paths import APUSUTL
from .waiting import until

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


@contextlib.contextmanager
def stand_in(member, path, answer):
    """Kills `member` and serves `path` on its peer port. `answer` maps a request to a status and a JSON value."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            status, value = answer(json.loads(body)) if self.path == path else (503, None)
            page = json.dumps(value).encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(page)))
            self.end_headers()
            self.wfile.write(page)

        def log_message(self, *_):
            pass

    member.kill()
    with http.server.ThreadingHTTPServer((member.peer_address, member.peer_port), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield
        finally:
            server.shutdown()


def flip_in_wal(member, text):
    path = max((member.data / "member" / "wal").glob("*.wal"))
    if member.process.poll() is None:
        # A direct write repeats the WAL's last block from memory, which would undo the damage.
        member.cluster.ctl("del", "p" * 8192, endpoints=[member.endpoint], check=True)
        until(lambda: b"p" * 8192 in path.read_bytes(), 60)
    with open(path, "r+b") as file:
        at = file.read(1 << 20).index(text.encode())
        os.pwrite(file.fileno(), b"?", at)
