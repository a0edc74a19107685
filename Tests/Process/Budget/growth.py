"""Counts the leader's instructions beside N and 10 N of each thing that users can multiply, and fails if they grow too fast."""

import argparse
import contextlib
import os
import resource
import socket
import sys

import crowds
from lockstep import LockstepCluster, counts

# How many times as much each step may cost beside ten times as many.
ALLOWED = {"idle second": 2, "scrape": 1.2, "removal": 15}
# A scrape may grow only with what has series of its own. Before Linux 6.2, it must also list the descriptors.
SCRAPED = {crowds.quotas} | (set() if os.stat("/proc/self/fd").st_size else {crowds.connections})


def scrape(cluster):
    with socket.create_connection(("127.0.0.1", cluster.members[0].client_port)) as connection:
        connection.sendall(b"GET /metrics HTTP/1.0\r\n\r\n")
        connection.setblocking(False)
        page = bytearray()

        def has_ended():
            with contextlib.suppress(BlockingIOError):
                while received := connection.recv(1 << 20):
                    page.extend(received)
                return True
            return False

        cluster.settle(has_ended)
    assert b"etcd_server_has_leader 1" in page


def measure(cluster, crowd, count):
    def cost(work):
        return counts(cluster.profile(work)[0])["instructions"]

    def remove():
        next(steps, None)
        cluster.disconnect()
        cluster.settle()

    steps = crowd(cluster, count)
    next(steps)
    # The store commits, and connections fall asleep.
    cluster.rest(22)
    # Some seconds also hold work that has a longer period.
    return {"idle second": min(cost(lambda: cluster.rest(10)) for _ in range(2)), "scrape": cost(lambda: scrape(cluster)), "removal": cost(remove)}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=[crowd.__name__ for crowd in crowds.ALL])
    only, failed = parser.parse_args().only, False
    resource.setrlimit(resource.RLIMIT_NOFILE, (8192, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    cluster = LockstepCluster(tls=False)
    cluster.flags += crowds.flags(cluster.folder)
    with cluster:
        scrape(cluster)
        for crowd, count in crowds.ALL.items():
            if only and crowd.__name__ not in only:
                continue
            few, many = measure(cluster, crowd, count), measure(cluster, crowd, 10 * count)
            for step, allowed in (ALLOWED | ({"scrape": 15} if crowd in SCRAPED else {})).items():
                is_over = many[step] > allowed * few[step]
                print(f"{count:4} {crowd.__name__:18}{step:12}{few[step]:14,}{many[step]:15,}{many[step] / few[step]:6.1f}x"
                      + (f"  OVER {allowed}x" if is_over else ""), flush=True)
                failed |= is_over
    sys.exit(failed)


if __name__ == "__main__":
    main()
