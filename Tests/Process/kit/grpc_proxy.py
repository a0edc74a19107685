"""A running `grpc-proxy start` of Apus or etcd."""

import pathlib
import shutil
import socket
import subprocess
import tempfile

from . import budgets, crashes, logs
from .client import get
from .paths import PROGRAMS
from .ports import free_ports
from .waiting import until


class GRPCProxy:
    """It advertises its own address, unless a flag says otherwise. Use as a context manager."""

    def __init__(self, endpoints, *flags, kind="apus", prefix=()):
        self.kind, self.port = kind, free_ports(1)[0]
        self.endpoint = f"127.0.0.1:{self.port}"
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="apus-test-"))
        with open(self.folder / "log", "wb") as log:
            self.process = subprocess.Popen(
                [*prefix, PROGRAMS[kind], "grpc-proxy", "start", f"--endpoints={','.join(endpoints)}", f"--listen-addr={self.endpoint}",
                 f"--advertise-client-url={self.endpoint}", *flags], cwd=self.folder, stdout=log, stderr=log)

    def __enter__(self):
        try:
            until(self._listens, 30, "listening proxy", despite=ConnectionError, interval=0.02)
        except BaseException:
            self._destroy()
            raise
        return self

    def __exit__(self, failure=None, *_):
        try:
            if not failure and self.kind == "apus":
                budgets.check("proxy", self.metrics)
        finally:
            self._destroy()

    def metrics(self):
        return get(self.port, "/proxy/metrics", timeout=2)[1]

    def _destroy(self):
        self.process.kill()
        self.process.wait()
        text = self.log_text()
        logs.keep(self.folder)
        shutil.rmtree(self.folder)
        if self.kind == "apus":
            crashes.check("the proxy", text, self.process)

    def _listens(self):
        assert self.process.poll() is None, self.log_text()
        socket.create_connection(("127.0.0.1", self.port)).close()
        return True

    def log_text(self):
        return (self.folder / "log").read_text(errors="replace")

    def wait_log(self, text):
        until(lambda: text in self.log_text(), 30, repr(text), details=self.log_text)
