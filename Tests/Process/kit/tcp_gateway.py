"""A running `gateway start` of Apus or etcd."""

import socket
import subprocess

from . import crashes
from .paths import PROGRAMS
from .ports import free_ports
from .waiting import until


class Gateway:
    def __init__(self, folder, *flags, kind="apus", prefix=()):
        self.port, self.log = free_ports(1)[0], folder / "gateway.log"
        self.endpoint = f"127.0.0.1:{self.port}"
        with open(self.log, "wb") as log:
            command = [*prefix, PROGRAMS[kind], "gateway", "start", f"--listen-addr={self.endpoint}", *flags]
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def __enter__(self):
        try:
            self.wait_log("ready to proxy client requests")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        crashes.check("the gateway", self.log.read_text(errors="replace"), self.process)

    def wait_log(self, text):
        until(lambda: text in self.log.read_text(), 30, repr(text))

    def connect(self):
        return socket.create_connection(("127.0.0.1", self.port), timeout=30)

    def greeting(self):
        with self.connect() as connection:
            return connection.recv(1)
