"""Clients that work in the background while a test changes or breaks the cluster."""

import itertools
import threading
import time

import grpc

from . import protos
from .client import Client
from .waiting import until


class Background:
    """Repeats `step` on one or more threads until it is stopped. An exception in a step fails the test."""

    def __init__(self, threads=1, pause=0):
        self.pause, self.stopping = pause, threading.Event()
        self.steps, self.threads, self.errors = [0] * threads, [], []

    def step(self, thread, number):
        """Does one unit of work. Each thread numbers its steps from 1."""
        raise NotImplementedError

    def __enter__(self):
        return self.start()

    def __exit__(self, *_):
        self.stop()

    def start(self):
        self.stopping.clear()
        self.threads = [threading.Thread(target=self._run, args=(thread,), daemon=True) for thread in range(len(self.steps))]
        for thread in self.threads:
            thread.start()
        return self

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        self._raise_error()

    def wait_until(self, condition, timeout=60):
        until(lambda: self._raise_error() or condition(), timeout, "progress of the background client", interval=0.02)

    def _raise_error(self):
        if self.errors:
            raise self.errors[0]

    def _run(self, thread):
        try:
            while not self.stopping.wait(self.pause):
                self.step(thread, self.steps[thread] + 1)
                self.steps[thread] += 1
        except Exception as error:
            self.errors.append(error)


class Writer(Background):
    """Puts new keys at the cluster's members in turn, or at `endpoints`, and remembers what was acknowledged.
    It never repeats a put. The values are padded to each of the `sizes` in turn."""

    numbers = itertools.count()

    def __init__(self, cluster, endpoints=None, timeout=1, pause=0, sizes=(1,)):
        super().__init__(pause=pause)
        self.cluster, self.endpoints, self.timeout, self.sizes = cluster, endpoints, timeout, sizes
        self.api, self.clients, self.credentials = protos.load(), {}, None
        self.prefix, self.began = b"load/%d" % next(self.numbers), time.monotonic()
        # The value and the revision of each acknowledged key; and when each was acknowledged, and how long that took.
        self.acknowledged, self.times = {}, []

    def step(self, _, number):
        endpoints = self.endpoints or self.cluster.endpoints
        endpoint = endpoints[number // len(self.sizes) % len(endpoints)]
        if endpoint not in self.clients:
            self.clients[endpoint] = Client(self.api, endpoint, self.credentials)
        key, value = b"%s/%d" % (self.prefix, number), (b"%d" % number).ljust(self.sizes[number % len(self.sizes)], b".")
        called = time.monotonic()
        try:
            self.acknowledged[key] = value, self.clients[endpoint].put(key, value, self.timeout).header.revision
            self.times.append((time.monotonic(), time.monotonic() - called))
        except grpc.RpcError:
            time.sleep(0.005)

    def stop(self):
        super().stop()
        while self.clients:
            self.clients.popitem()[1].channel.close()

    def switch(self, endpoints, credentials):
        """Continues over TLS."""
        self.stop()
        self.endpoints, self.credentials = endpoints, credentials
        self.start()

    def wait_for(self, count=100, timeout=60):
        """Waits until this many more puts are acknowledged."""
        wanted = len(self.acknowledged) + count
        self.wait_until(lambda: len(self.acknowledged) >= wanted, timeout)

    @property
    def longest_gap(self):
        """The longest time without an acknowledgement, in seconds."""
        return max(later - earlier for earlier, later in itertools.pairwise([self.began, *(at for at, _ in self.times)]))

    def expect_kept(self, at_least=100):
        """Stops, and checks that every member has each acknowledged value at its revision."""
        self.stop()
        assert len(self.acknowledged) >= at_least, f"only {len(self.acknowledged)} puts were acknowledged"
        request = self.api.rpc.RangeRequest(key=self.prefix + b"/", range_end=self.prefix + b"0")
        for member in self.cluster.members:
            client = Client(self.api, member.endpoint, self.credentials)
            with client.channel:
                stored = {kv.key: (kv.value, kv.mod_revision) for kv in client.kv.Range(request, timeout=20, wait_for_ready=True).kvs}
            lost = [key for key, written in self.acknowledged.items() if stored.get(key) != written]
            assert not lost, f"{member.name} lost {len(lost)} of {len(self.acknowledged)}: {lost[:3]}"
