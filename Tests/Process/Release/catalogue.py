"""The parts. The numbers of seeds and the time limits are chosen so that all of them take about six hours on two cores."""

import os
import shlex
from collections.abc import Iterator

from Faults import matrix
from kit import RELEASES
from System.Production.building import FOUNDINGS

from .schedule import ALONE, Part

PLACES, PROCEDURES, SIMULATION_MINUTES, FUZZ_SECONDS = 40, 100, 5, 60
FUZZ_TARGETS = 13
# The weight of tests that mostly wait for their cluster. CI runs four of them on two cores.
LIGHT = 0.5
# The lock of the parts that run the host's apt, or that write to .build/packages or build the static libcurl.
PACKAGING = "packaging"
PROGRAMS = ("build.packages", "build.programs")
PYTEST = ".build-venv/bin/python -m pytest -q -rfEs --durations=20 --durations-min=5"


def parts(seed: int) -> list[Part]:
    """The soaks cannot be divided, so they begin first. The short fault runs come late, to fill the gaps."""
    return [*builds(), *soaks(), *extended(), *production(seed), *seeded(seed), *others(), *simulations(seed), *faults(seed),
            *instrumented(seed)]


def check(name: str, command: str, minutes: float, weight: float = 1, lock: str = "") -> Part:
    return Part(name, command, minutes, weight, PROGRAMS, lock)


def pytest(path: str, marks: str, keywords: str = "") -> str:
    return f"{PYTEST} " + shlex.join([f"Tests/Process/{path}", "-m", marks, *(["-k", keywords] if keywords else [])])


def builds() -> Iterator[Part]:
    yield Part("build.packages", "scripts/build --packages && scripts/support/unpack-programs "
               "etcd openssl bindfs mkfs.btrfs nghttp curl ip jq runc umoci chromium haproxy nft prometheus promtool", 1, ALONE)
    if os.environ.get("APUS_BUILD"):
        yield Part("build.programs", '"$APUS_BUILD/apus" --version', 0, ALONE)
    else:
        yield Part("build.programs", "scripts/build --all", 14, ALONE)
    yield Part("build.simulate", "scripts/build simulate", 10 if os.environ.get("APUS_BUILD") else 0, ALONE)


def soaks() -> Iterator[Part]:
    yield check("soak.month", "scripts/test age --full", 55)
    yield check("soak.hour", "scripts/test age --full --real-minutes 60 --rounds 120 --scrapes 2", 62, LIGHT)


def extended() -> Iterator[Part]:
    """Each extended test belongs to the first row that matches it, and the last row takes the rest."""
    rows = [
        ("helm.rollouts", "test_kubernetes.py and (upgrade or rollout or changed_value or scaling)", 18, 1, PACKAGING),
        ("helm.others", "test_kubernetes.py", 18, 1, PACKAGING),
        ("systemd", "test_systemd.py", 32, LIGHT, PACKAGING),
        ("extended.system.docs", "test_docs.py", 14, LIGHT, ""),
        ("extended.system.packages", "Deployment or test_patroni.py", 12, 1, PACKAGING),
        ("extended.system.boundaries", "Boundaries", 14, 1, ""),
        # These three compile.
        ("extended.system.import", "test_client.py or test_client_package.py", 4, ALONE, ""),
        ("extended.system.service", "test_client_service.py", 9, ALONE, ""),
        ("upgrade", "test_upgrade.py", 1 if os.environ.get("APUS_PREVIOUS") else 10, ALONE, ""),
        ("extended.faults", "test_checkpoints.py or test_impatient.py", 8, LIGHT, ""),
        ("extended.system.clients", "API or Access or Limits or Tools", 20, LIGHT, ""),
        ("extended.system.others", "extended", 20, LIGHT, "")]
    taken = ["test_every_runbook_with"]  # See `production`.
    for name, keywords, minutes, weight, lock in rows:
        yield check(name, pytest("", "extended and not alone", f"({keywords}) and not ({' or '.join(taken)})"), minutes, weight, lock)
        taken.append(keywords)
    yield check("extended.system.alone", pytest("", "extended and alone"), 2, ALONE)


def production(seed: int) -> Iterator[Part]:
    lives = {founding: f"with_every_addition and {founding}" for founding in FOUNDINGS} | {"some": "with_some_additions"}
    for name, keywords in lives.items():
        yield check(f"production.{name}", f"APUS_SEED={seed} " + pytest("System/Production", "extended", keywords), 15 if name == "some" else 8)


def seeded(seed: int) -> Iterator[Part]:
    yield check("seeds.places", f"scripts/test places --full --jobs 2 --seeds {seed}..{seed + PLACES - 1}", PLACES / 4, ALONE)
    yield check("seeds.procedures", f"scripts/test procedures --full --jobs 2 --seeds {seed}..{seed + PROCEDURES - 1}", PROCEDURES / 5)
    yield check("seeds.conformance", f"APUS_SEEDS={seed} APUS_STEPS=20000 " + pytest("Conformance", "not extended", "random"), 5)
    models = pytest("System", "not extended", "test_mixed_random or test_mixed_encodings or test_launcher_model")
    yield check("seeds.system", f"APUS_SEED={seed} APUS_SEEDS={seed} {models}", 4, LIGHT)
    yield check("seeds.clients", f"APUS_CLIENT_SEED={seed} " + pytest("Faults/test_client_histories.py", "not extended"), 2)


def others() -> Iterator[Part]:
    # Of its thousands of clusters, the sweep itself keeps the logs of those that fail.
    yield check("extended.sweep", "APUS_LOGS= scripts/test sweep --full", 23, 2)
    # CI has no etcd 3.6 or 3.7, and may lack the file systems for these two files (kit/skips.py).
    skipped = pytest("", "not extended and not alone", " or ".join(["test_store_files.py", "test_mending.py", *RELEASES]))
    yield check("extended.skipped", skipped if RELEASES else f"echo 'SKIPPED etcd 3.6 and 3.7: set APUS_ETCD'; {skipped}", 8, LIGHT)
    yield check("extended.idle", "APUS_IDLE=10000 " + pytest("System", "not extended", "test_idle_connections"), 1)
    yield check("proxy", "APUS_THROUGH_PROXY=1 " + pytest("Conformance", "not extended"), 3)
    yield check("procedures", "scripts/test procedures --full --jobs 2", 3)


def simulations(seed: int) -> Iterator[Part]:
    for layer in ("core", "member", "backup", "autopilot"):
        command = f".build/release/simulate --layer {layer} --seeds {seed}00000..{seed}99999 --jobs 1 --limit {60 * SIMULATION_MINUTES}"
        yield Part(f"simulation.{layer}", command, SIMULATION_MINUTES, needs=("build.simulate",))


def faults(seed: int) -> Iterator[Part]:
    """Each run of the matrix is a part, so that one that has proved nothing can be repeated by itself."""
    for scenario, members, kinds, seconds in matrix.plan(seconds=20):
        if scenario == "crash-points":
            seconds = 400  # It must reach every point.
        if kinds != matrix.APUS:
            name, options = f"matrix.{scenario}.{'-'.join(kinds)}", f" --kinds {','.join(kinds)}"
        elif members != 3:
            name, options = f"matrix.{scenario}.{members}", f" --members {members}"
        else:
            name, options = scenario, ""
        command = f'scripts/test faults --full {scenario}{options} --seconds {seconds} --profile --seed {seed} --keep "$APUS_LOGS"'
        # On shared cores, five members recover too slowly between power cuts for the run to prove anything.
        weight = ALONE if (scenario, members) == ("power-cut-all", 5) else 1
        # Starting, healing and checking take about 10 s.
        yield check(f"faults.{name}", command, (seconds + 10) / 60, weight)


def instrumented(seed: int) -> Iterator[Part]:
    """Each call of scripts/sanitize replaces the sources in its build folder, hence the locks."""
    yield Part("mutants", f"scripts/test mutants --seed {seed}", 55, ALONE)
    yield Part("build.fuzz", "scripts/fuzz --build", 5, ALONE)
    for kind in ("thread", "address"):
        # This builds all tests and programs, and runs only a few tests.
        yield Part(f"build.{kind}", f"scripts/sanitize {kind} BaseTests", 10, ALONE)
    for kind in ("thread", "address"):
        yield Part(f"{kind}.unit", f"scripts/sanitize {kind}", 15, 1, (f"build.{kind}",), lock=kind)
        yield Part(f"{kind}.cluster", f"scripts/sanitize {kind} --cluster", 5, 2, (*PROGRAMS, f"build.{kind}"), lock=kind)
    yield Part("address.fuzz", f"scripts/sanitize address --fuzz --seed {seed}", 12, 1, ("build.address",), lock="address")
    yield Part("fuzz", f"APUS_FUZZ_SECONDS={FUZZ_SECONDS} APUS_FUZZ_PROGRAM=.build-fuzz/debug/fuzz scripts/fuzz"
               ' || { cp -r .build-fuzz/runs "$APUS_LOGS"; false; }', FUZZ_TARGETS * FUZZ_SECONDS / 60, needs=("build.fuzz",))
