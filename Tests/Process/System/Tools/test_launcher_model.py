"""Random commands of the launcher and edits of cluster.conf, compared with a model after every step.

A failure names its seed: APUS_SEEDS=7,8 APUS_STEPS=500 runs others, and longer."""

import contextlib
import dataclasses
import os
import random
import re

import pytest
from kit.local_cluster import Local, apusctl, quota_of

# The default seed draws every command, an invalid file, and rolling restarts that succeed and that fail.
SEEDS = [int(seed) for seed in os.environ.get("APUS_SEEDS", "7988").split(",")]
STEPS = int(os.environ.get("APUS_STEPS", "20"))
NAMES = ["m1", "m2", "m3"]
FAILED = "exited (1)"
# Replacements in the file that `restart` must refuse.
MISTAKES = [("members:", "members: ["), ("data-dir:", "datadir:"), ("data-dir: data", "data-dir: other"),
            ("name: m2", "name: m9"), ("name: m3", "name: m3\n    log-level: nonsense")]


@dataclasses.dataclass(frozen=True)
class Settings:
    quota: int = 100_000_000
    # The file is valid, but names another file that the member cannot open.
    is_fatal: bool = False


class Model:
    def __init__(self):
        self.file = dict.fromkeys(NAMES, Settings())
        self.mistake = None
        self.settings = dict(self.file)
        self.states = dict.fromkeys(NAMES, "running")
        self.restarts = dict.fromkeys(NAMES, 0)
        self.data = {}

    def those(self, *states, among=NAMES):
        return [name for name in among if self.states[name] in states]

    def down(self, among=NAMES):
        return self.those("killed", "stopped", FAILED, among=among)

    def settle(self):
        """Members become ready as soon as there is a quorum."""
        if len(awake := self.those("running", "starting")) >= 2:
            self.states |= dict.fromkeys(awake, "running")

    def start(self, names):
        for name in names:
            self.settings[name] = self.file[name]
            self.restarts[name] += 1
            self.states[name] = FAILED if self.file[name].is_fatal else "starting"
        self.settle()
        return not self.those(FAILED, among=names)

    def restart(self, names):
        live = self.those("paused", "starting", among=names) + self.those("running", among=names)
        if self.mistake or not names or not self.start(self.down(names)):
            return False
        for name in live:
            is_needed = self.states[name] == "running" and len(self.those("running")) == 2
            is_doubtful = self.file[name] != self.settings[name] or self.those(FAILED)
            if (is_needed and is_doubtful) or not self.start([name]):
                return False
        return True

    def perform(self, verb, names):
        """Returns whether the command succeeds."""
        if verb == "restart":
            return self.restart(names)
        for name in set(names) - set(self.down()):
            self.states[name] = {"kill": "killed", "stop": "stopped", "pause": "paused", "resume": "running"}[verb]
        self.settle()
        return True


def write(local, model):
    local.write()
    for name, settings in model.file.items():
        local.edit(f"name: {name}", f"name: {name}\n    quota-backend-bytes: {settings.quota}"
                   + "\n    auth-file: missing.yaml" * settings.is_fatal)
    if model.mistake:
        local.edit(*model.mistake)


def edit(local, model, draw):
    quota = draw.choice([100_000_000, 200_000_000, 300_000_000])
    fatal = draw.sample(NAMES, draw.choice([0, 0, 0, 1, 1, 3]))
    model.file = {name: Settings(quota, name in fatal) for name in NAMES}
    model.mistake = draw.choice(MISTAKES) if draw.random() < 0.25 else None
    print("edit:", quota, fatal, model.mistake)
    write(local, model)


def candidates(model, draw):
    # A paused member runs for a moment while it stops. The other two keep their quorum meanwhile, so that this decides nothing.
    if paused := model.those("paused"):
        return ["restart --all", "kill --all", *(f"{verb} {paused[0]}" for verb in ("resume", "restart", "stop"))]
    one, two = draw.sample(NAMES, 2)
    lines = ["restart --all", "restart down"] * 2 + [f"restart {one}", f"restart {one} {two}", f"kill {one}", "kill --all", f"stop {one}"]
    return lines + [f"pause {one}"] * 2 if model.those("running") == NAMES else lines


def command(local, model, draw):
    verb, *words = draw.choice(candidates(model, draw)).split()
    before = dict(model.settings)
    succeeds = model.perform(verb, {"--all": NAMES, "down": model.down()}.get(words[0], words))
    done = local.run(verb, *words, timeout=240)
    print("launcher", verb, *words, "\n" + done.stdout + done.stderr)
    assert done.returncode == (0 if succeeds else 1)
    assert set(re.findall(r"^(m\d): \S+ changes", done.stdout, re.MULTILINE)) == {name for name in NAMES if before[name] != model.settings[name]}


def compare(local, model, step):
    print("expected:", model.states)
    rows = local.wait_status(lambda rows: not any(rows[name]["state"] == "starting" for name in model.those("running")), 60)
    assert {name: row["state"] for name, row in rows.items()} == model.states
    assert {name: row["restarts"] for name, row in rows.items()} == model.restarts
    running = model.those("running")
    for name in running:
        assert quota_of(rows[name]) == model.settings[name].quota
    if len(running) < 2:
        return
    urls = [rows[name]["client-url"] for name in running]
    local.wait_status(lambda rows: any(rows[name]["role"] == "leader" for name in running), 60)
    for url in urls:
        done = apusctl(local, "get", "--prefix", "key", endpoints=url)
        assert (done.returncode, done.stdout.split()) == (0, [word for pair in sorted(model.data.items()) for word in pair]), done.stderr
    model.data[key := f"key{step % 10}"] = str(step)
    assert apusctl(local, "put", key, str(step), endpoints=urls[0]).stdout == "OK\n"


@pytest.mark.parametrize("seed", SEEDS)
def test_the_launcher_follows_the_model(seed):
    draw, model = random.Random(seed), Model()
    with contextlib.closing(Local()) as local:
        write(local, model)
        local.start("--log", "quiet")
        for step in range(STEPS):
            (edit if draw.random() < 0.3 else command)(local, model, draw)
            compare(local, model, step)
        # Whatever has happened, a good file brings back all members with all data.
        model.file, model.mistake = Model().file, None
        write(local, model)
        assert local.run("kill", "--all").returncode == local.run("restart", "down").returncode == 0
        model.start(NAMES)
        compare(local, model, STEPS)
        assert local.run("stop").returncode == local.process.wait(60) == 0
