"""S3 servers on loopback that check signatures, and mocks of AWS's sources of credentials."""

import base64
import contextlib
import hashlib
import http.client
import http.server
import json
import re
import shutil
import subprocess
import threading
import time
import urllib.parse

from . import programs
from .paths import PATH
from .ports import free_ports
from .waiting import until

KEY_ID, SECRET = "apus-test", "not/a+real=secret"
KEYS = {"AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET}
BUCKET, KMS_KEY = "backups", "backup-key"


class S3Server:
    """A running server with one bucket."""

    def __init__(self, endpoint, process, ca_file=None):
        self.endpoint, self.process, self.ca_file = endpoint, process, ca_file

    def request(self, method, path, body="", service="s3", headers=()):
        """A request that curl signs, so that the tests do not depend on the code that they check."""
        command = ["curl", "--silent", "--fail", "--max-time", "20", "--request", method, "--data-raw", body,
                   "--aws-sigv4", f"aws:amz:us-east-1:{service}", "--user", f"{KEY_ID}:{SECRET}",
                   "--header", "x-amz-content-sha256: " + hashlib.sha256(body.encode()).hexdigest(),
                   *(word for header in headers for word in ("--header", header)),
                   *(["--cacert", self.ca_file] if self.ca_file else []), self.endpoint + path]
        return subprocess.run(command, capture_output=True, check=True, env={"PATH": PATH}).stdout

    def names(self, bucket=BUCKET):
        return re.findall(r"<Key>(.*?)</Key>", self.request("GET", f"/{bucket}?list-type=2").decode())

    def contents(self, name):
        return self.request("GET", f"/{BUCKET}/{urllib.parse.quote(name)}")


@contextlib.contextmanager
def _running(folder, command, environment, endpoint, ca_file=None):
    with open(folder / "log", "wb") as log:
        process = subprocess.Popen(command, stdout=log, stderr=log, cwd=folder, env={"HOME": str(folder)} | environment)
    try:
        server = S3Server(endpoint, process, ca_file)
        until(lambda: server.request("PUT", f"/{BUCKET}") is not None, 120, "bucket", subprocess.CalledProcessError)
        yield server
    finally:
        process.kill()
        process.wait()


def minio(folder, authority=None):
    """With an authority it serves TLS. It also takes the bucket from BUCKET.localhost, which libcurl resolves to loopback."""
    port, console = free_ports(2)
    (folder / "certs").mkdir(parents=True)
    if authority:
        pair = authority.sign("minio", names="DNS:localhost,DNS:*.s3.localhost,DNS:s3.apus.test,IP:127.0.0.1")
        for source, name in zip(pair, ("public.crt", "private.key")):
            shutil.copy(source, folder / "certs" / name)
    command = [programs.find("minio"), "server", "--quiet", "--address", f"127.0.0.1:{port}",
               "--console-address", f"127.0.0.1:{console}", "--certs-dir", "certs", "data"]
    environment = {"MINIO_ROOT_USER": KEY_ID, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_DOMAIN": "s3.localhost",
                   "MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CALLHOME_ENABLE": "off",
                   "MINIO_KMS_SECRET_KEY": f"{KMS_KEY}:{base64.b64encode(bytes(32)).decode()}"}
    endpoint = f"{'https' if authority else 'http'}://127.0.0.1:{port}"
    return _running(folder, command, environment, endpoint, authority and authority.root)


def seaweedfs(folder):
    folder.mkdir(parents=True)
    identity = {"name": "test", "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}], "actions": ["Admin"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))
    flags = [f"{service}.port{kind}" for service in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]
    ports = free_ports(len(flags))
    command = [programs.find("weed"), "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
               "-master.volumeSizeLimitMB=64", "-volume.max=32", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0",
               *(f"-{flag}={port}" for flag, port in zip(flags, ports))]
    return _running(folder, command, {}, f"http://127.0.0.1:{ports[0]}")


@contextlib.contextmanager
def token_service(server, token, role):
    """Exchanges one web identity token for temporary credentials of a MinIO server, and yields its own URL."""
    session = server.request("POST", "/", "Action=AssumeRole&Version=2011-06-15", service="sts")

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            form = dict(urllib.parse.parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
            is_valid = {"Action": "AssumeRoleWithWebIdentity", "WebIdentityToken": token, "RoleArn": role}.items() <= form.items()
            body = session.replace(b"AssumeRole", b"AssumeRoleWithWebIdentity") if is_valid else (
                f"<ErrorResponse><Error><Code>InvalidIdentityToken</Code><Message>{form['WebIdentityToken']}</Message>"
                "</Error></ErrorResponse>").encode()
            self.send_response(200 if is_valid else 400)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    with serving(Handler) as url:
        yield url


def role_service(server, token):
    """Hands out temporary credentials of a MinIO server as the Pod Identity agent and IMDSv2 do. Both insist on `token`."""
    session = server.request("POST", "/", "Action=AssumeRole&Version=2011-06-15", service="sts").decode()
    values = dict(re.findall(r"<(\w+)>([^<]+)</", session))
    document, roles = json.dumps(values | {"Token": values["SessionToken"]}), "/latest/meta-data/iam/security-credentials/"

    class Handler(http.server.BaseHTTPRequestHandler):
        def reply(self, body):
            self.send_response(200 if body else 401)
            self.end_headers()
            self.wfile.write((body or "").encode())

        def do_PUT(self):
            self.reply(self.path == "/latest/api/token" and self.headers["X-aws-ec2-metadata-token-ttl-seconds"] and token)

        def do_GET(self):
            header = "Authorization" if self.path == "/v1/credentials" else "X-aws-ec2-metadata-token"
            self.reply(self.headers[header] == token and {"/v1/credentials": document, roles: "role", roles + "role": document}[self.path])

        def log_message(self, *_):
            pass

    return serving(Handler)


def slow_completions(server, seconds):
    """Relays to a server without TLS. Like Amazon, it sends blanks before it completes a multipart upload."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def relay(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            completes = self.command == "POST" and "uploadId=" in self.path
            if completes:
                self.send_response(200)
                self.end_headers()
                for _ in range(seconds // 2):
                    self.wfile.write(b" ")
                    time.sleep(2)
            with contextlib.closing(http.client.HTTPConnection(server.endpoint.removeprefix("http://"), timeout=30)) as real:
                real.request(self.command, self.path, body, dict(self.headers))
                response = real.getresponse()
                if not completes:
                    self.send_response_only(response.status)
                    for name, value in response.getheaders():
                        if name != "Transfer-Encoding":
                            self.send_header(name, value)
                    self.end_headers()
                self.wfile.write(response.read())

        do_GET = do_PUT = do_POST = do_DELETE = relay

        def log_message(self, *_):
            pass

    return serving(Handler)


@contextlib.contextmanager
def serving(handler):
    """Yields the URL of a server on loopback."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as mock:
        threading.Thread(target=mock.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{mock.server_port}"
        finally:
            mock.shutdown()
