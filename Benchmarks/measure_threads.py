"""How one member spreads its work if it is told of 16 CPUs: `scripts/bench threads [--kinds KIND...]`.

A small machine cannot show the speed-up. But the busiest thread's CPU time per request gives an estimate of its ceiling."""

import argparse
import tempfile

from kit import Cluster
from kit.certificates import Authority
from kit.load import LARGE_QUOTA, age, drive, settle

KEYS = 100_000
WORKLOADS = {
    "linearizable read, 28 x 32": ["range", "--streams=32"],
    "range of 100 keys, 28 x 4": ["range", "--streams=4", "--span=100"],
    "watch, 200 on one prefix": ["watch", "--watchers=200", "--streams=5", "--prefix=watched/"],
    "put, 28 x 32": ["put", "--streams=32"],
}


def measure(kind: str, authority: Authority | None) -> None:
    flags, access = (authority.server_flags("any"), authority.ctl_flags("any")) if authority else ([], [])
    cluster = Cluster([kind], [*LARGE_QUOTA, *flags], client_scheme="https" if authority else "http", ctl_flags=access)
    member, = cluster.members
    member.environment["GOMAXPROCS"] = "16"
    with cluster:
        age(member.endpoint, KEYS, KEYS, size=256, access=access)
        for name, arguments in WORKLOADS.items():
            settle(cluster, member.endpoint, access)
            row = drive(cluster, member.endpoint, [*arguments, "--connections=28", *access], 4)
            print(f"{kind}{' with TLS' if authority else ''}, {name}: {row['thread']} does {row['thread_us'] / row['cpu_us']:.0%} of the work, "
                  f"{row['thread_us']:.2f} µs per request; estimated ceiling {1e6 / row['thread_us']:,.0f}/s", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kinds", nargs="+", default=["apus"])
    with tempfile.TemporaryDirectory() as folder:
        authority = Authority(folder)
        authority.sign("any", names="IP:127.0.0.1")
        for kind in parser.parse_args().kinds:
            measure(kind, None)
            measure(kind, authority)


if __name__ == "__main__":
    main()
