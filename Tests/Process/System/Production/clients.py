"""A writer and a watcher that print what they were told, as lines of JSON. They run on an example host until it ends.

For each connection they read the file `endpoints` and the certificate of the user `app`, as clients that are reconfigured would.
"""

import contextlib
import itertools
import json
import os
import pathlib
import random
import threading
import time

import grpc
from kit import open_channel, protos

API = protos.load()


def record(*fields):
    os.write(1, f"{json.dumps(fields)}\n".encode())


@contextlib.contextmanager
def connection():
    files = (pathlib.Path("app", name).read_bytes() for name in ("client-ca.pem", "client.key", "client.pem"))
    endpoint = random.choice(pathlib.Path("endpoints").read_text().split())
    with contextlib.suppress(grpc.RpcError), open_channel(endpoint, credentials=grpc.ssl_channel_credentials(*files)) as channel:
        yield channel
    time.sleep(0.2)


def write():
    keys = (f"/app/{number}" for number in itertools.count())
    while True:
        with connection() as channel:
            for key in itertools.islice(keys, 10):
                response = API.grpc.KVStub(channel).Put(API.rpc.PutRequest(key=key.encode(), value=key.encode()), timeout=3)
                record("put", key, response.header.revision)
                time.sleep(0.2)


def watch():
    start = 1
    while True:
        with connection() as channel:
            request = API.rpc.WatchRequest(create_request={"key": b"/app/", "range_end": b"/app0", "start_revision": start})
            for response in API.grpc.WatchStub(channel).Watch(iter([request]), timeout=10):
                for event in response.events:
                    record("event", event.kv.key.decode(), event.kv.mod_revision)
                    start = event.kv.mod_revision + 1
                if response.compact_revision:
                    record("compacted", start, response.compact_revision)
                    start = response.compact_revision
                if response.canceled:
                    break


if __name__ == "__main__":
    threading.Thread(target=watch, daemon=True).start()
    write()
