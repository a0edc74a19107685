"""Which web pages may use a member, tried in Chromium through each kind of request that a page can make."""

import base64
import contextlib
import http.server
import json
import threading

import pytest
from kit import Cluster
from kit.certificates import Authority

from . import browser
from .browser import Browser

pytestmark = pytest.mark.skipif(browser.PROGRAM is None, reason="there is no chromium: install Debian's package")

# Each function resolves to what the page could read.
WAYS = """{
  text: (url, body) => fetch(url, {method: 'POST', body}).then(answer => answer.text()),
  json: (url, body) => fetch(url, {method: 'POST', body, headers: {'Content-Type': 'application/json'}}).then(answer => answer.text()),
  blind: (url, body) => fetch(url, {method: 'POST', body, mode: 'no-cors'}).then(() => ''),
  socket: (url, body) => new Promise(resolve => {
    const socket = new WebSocket(url.replace('http', 'ws'));
    socket.onopen = () => socket.send(body);
    socket.onmessage = event => resolve(event.data);
    socket.onclose = () => resolve('');
  }),
  grpc: (url, body) => fetch(url, {method: 'POST', body: new Uint8Array(body), headers: {'Content-Type': 'application/grpc'}}).then(() => ''),
}"""
JSON_WAYS = {"text", "json", "blind", "socket"}
READING_WAYS = JSON_WAYS - {"blind"}


class EmptyPage(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def web_server():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), EmptyPage) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server.server_port
        server.shutdown()


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def attempt(page, cluster, origin, target=None):
    """The ways in which a page of this origin could write, and those in which it could read."""
    url = cluster.members[0].client_url

    def send(way, path, body):
        return page.run(f"({WAYS}).{way}({json.dumps((target or url) + path)}, {json.dumps(body)}).catch(() => '')")

    def ctl(*words):
        return cluster.ctl(*words, endpoints=[url], check=True).stdout

    ctl("del", "--prefix", "by/")
    ctl("put", "secret", "hidden")
    page.open(f"{origin}/version")
    page.wait(f"location.origin == {json.dumps(origin)}")
    for way in JSON_WAYS:
        send(way, "/v3/kv/put", json.dumps({"key": encoded(f"by/{way}")}))
    send("grpc", "/etcdserverpb.KV/Put", list(b"\0\0\0\0\x09\x0a\x07by/grpc"))
    read = {way for way in READING_WAYS if encoded("hidden") in send(way, "/v3/kv/range", json.dumps({"key": encoded("secret")}))}
    return {key.removeprefix("by/") for key in ctl("get", "--prefix", "by/", "--keys-only").split()}, read


@pytest.mark.parametrize("scheme, names_origin", [("https", False), ("https", True), ("http", False), ("http", True)])
def test_only_the_own_origin_and_named_origins_are_served(tmp_path, scheme, names_origin):
    authority = Authority(tmp_path)
    authority.sign("server")
    tls = {"flags": authority.server_flags("server"), "ctl_flags": authority.ctl_flags()} if scheme == "https" else {}
    with web_server() as named, web_server() as other, Browser() as page:
        cluster = Cluster(("apus",), client_scheme=scheme, **tls)
        cluster.flags += [f"--cors=http://localhost:{named}"] if names_origin else []
        with cluster:
            # Another site, and another port of the member's own site.
            for origin in (f"http://localhost:{other}", f"http://127.0.0.1:{other}"):
                assert attempt(page, cluster, origin) == (set(), set()), origin
            # Browsers speak HTTP/2, which gRPC needs, only over TLS.
            everything = (JSON_WAYS | ({"grpc"} if scheme == "https" else set()), READING_WAYS)
            own = cluster.members[0].client_url
            assert attempt(page, cluster, own) == everything
            if names_origin:
                assert attempt(page, cluster, f"http://localhost:{named}") == everything
            if scheme == "http":
                rebound = own.replace("127.0.0.1", "rebound.test")
                assert attempt(page, cluster, rebound, target=rebound) == (set(), set())
            # The web UI under another name, as behind a port forward.
            page.open(own.replace("127.0.0.1", "localhost") + "/ui")
            page.wait_text("m1")
