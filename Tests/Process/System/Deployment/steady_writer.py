"""A client that writes ten keys a second and never retries, alternately on a lasting connection and on a new one.

    steady_writer.py ADDRESS FOLDER_WITH_CERTIFICATES

It creates the file `writing` once it is connected. When that file is deleted, it prints its results as JSON.
"""

import json
import pathlib
import sys
import time

import grpc
from kit import open_channel, protos


def main(address, folder):
    api, marker = protos.load(), pathlib.Path("writing")
    credentials = grpc.ssl_channel_credentials(*(pathlib.Path(folder, name).read_bytes() for name in ("ca.crt", "tls.key", "tls.crt")))
    results = {"acknowledged": [], "failed": [], "slowest": 0}

    def connect():
        return open_channel(address, credentials=credentials)

    def put(channel):
        key, start = f"/written/{time.time_ns()}", time.monotonic()
        try:
            api.grpc.KVStub(channel).Put(api.rpc.PutRequest(key=key.encode()), timeout=5)
            results["acknowledged"].append(key)
        except grpc.RpcError as error:
            results["failed"].append(f"{time.strftime('%T')} {error.details()}")
        results["slowest"] = max(results["slowest"], time.monotonic() - start)
        time.sleep(0.1)

    with connect() as lasting:
        grpc.channel_ready_future(lasting).result(60)
        marker.touch()
        while marker.exists():
            put(lasting)
            with connect() as new:
                put(new)
    print(json.dumps(results))


if __name__ == "__main__":
    main(*sys.argv[1:])
