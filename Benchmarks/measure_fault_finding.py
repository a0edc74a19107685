"""How soon `launcher run --faults` catches the naive worker of the failover guide, and that the careful one passes."""

import argparse
import concurrent.futures
import pathlib
import re
import subprocess
import tempfile

from kit import BUILD, ROOT

TTL, SECONDS = 10, 120
# A rival waits for the lock at all members, and looks at the worker's state when it gets it.
TEST = f"""
echo starting > state
python3 worker.py "$1" &
until grep -q active state; do sleep 0.1; done
export ETCDCTL_COMMAND_TIMEOUT=60s
timeout {SECONDS} sh -c 'until apusctl lock job cp state seen; do sleep 0.1; done' || exit 0
if grep -q active seen; then echo "caught after $SECONDS s"; exit 1; fi
"""


def measure(worker: str, seed: int) -> str:
    guide = (ROOT / "docs/develop/failover-testing.md").read_text()
    source = re.split(r"cat > worker.py <<'END'\n|\nEND\n", guide)[1]
    with tempfile.TemporaryDirectory() as folder:
        pathlib.Path(folder, "worker.py").write_text(source.replace("TTL=5", f"TTL={TTL}"))
        done = subprocess.run([BUILD / "launcher", "run", "--faults", "--seed", str(seed), "--", "bash", "-c", TEST, "test", worker],
                              cwd=folder, env={"PATH": "/usr/bin:/bin", "TMPDIR": folder}, capture_output=True, text=True, check=False)
    if done.returncode != 0 and "caught" not in done.stdout:
        raise SystemExit(done.stderr)
    return done.stdout.strip() or "passed"


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first-seed", type=int, default=1)
    parser.add_argument("--jobs", type=int, default=5, help="clusters at once")
    options = parser.parse_args()
    seeds = range(options.first_seed, options.first_seed + 10)
    with concurrent.futures.ThreadPoolExecutor(options.jobs) as pool:
        for name in ("naive", "careful"):
            results = list(pool.map(measure, [name] * len(seeds), seeds))
            print(f"{name}: {sum(result != 'passed' for result in results)} of {len(seeds)} seeds fail ({'; '.join(results)})", flush=True)
