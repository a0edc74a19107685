"""`scripts/test release`, with trivial commands as its parts."""

import fcntl
import re
import subprocess

import pytest
import yaml
from Faults import matrix, scenarios
from kit import ROOT, Cluster
from Release import catalogue
from Release.command import main
from Release.schedule import ALONE, MOST_AT_ONCE, Part, Schedule, expected_minutes


def part(name, command="true", minutes=1, **options):
    return Part(name, command, minutes, **options)


class Clone:
    def __init__(self, root, capsys):
        self.root, self.capsys = root, capsys
        (root / ".gitignore").write_text(".build*\n")
        self.first = self.commit()

    def commit(self):
        return subprocess.check_output(
            "git init -q && echo >>README && git add . && git -c user.name=a -c user.email=a@example.org commit -qm more && "
            "git rev-parse --short=8 HEAD", shell=True, cwd=self.root, env={"PATH": "/usr/local/bin:/usr/bin:/bin"}, text=True).strip()

    def release(self, parts, *words):
        """Returns the exit code, and the names of the parts that have started."""
        code = main(list(words), self.root, lambda _: parts, cores=2)
        self.output = self.capsys.readouterr().out
        return code, re.findall(r"^=== (\S+):", self.output, re.MULTILINE)


@pytest.fixture
def clone(tmp_path, tmp_path_factory, capsys, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path_factory.mktemp("scratch")))
    return Clone(tmp_path, capsys)


@pytest.mark.parametrize(("cores", "parts", "expected"), [
    (2, [part("a"), part("b"), part("c")], ["ab", "c"]),
    (2, [part("a"), part("b", weight=0.5), part("c"), part("d", weight=0.5)], ["abd", "c"]),
    (64, [part("a", weight=ALONE), part("b"), part("c", weight=ALONE), part("d")], ["a", "bd", "c"]),
    (1, [part("a", weight=2), part("b")], ["a", "b"]),
    (4, [part("a", lock="x"), part("b", lock="x"), part("c", lock="y")], ["ac", "b"]),
    (4, [part("a", needs=("b",)), part("b")], ["b", "a"]),
    (64, [part("a")] * (MOST_AT_ONCE + 1), ["a" * MOST_AT_ONCE, "a"])])
def test_what_runs_side_by_side(cores, parts, expected):
    schedule, waves = Schedule(parts, cores), []
    while wave := list(iter(schedule.start_next, None)):
        waves.append("".join(each.name for each in wave))
        for each in wave:
            schedule.finish(each, has_passed=True)
    assert waves == expected


def test_the_expected_time_follows_the_schedule():
    assert expected_minutes([part("a", minutes=5), part("b", minutes=2), part("c", minutes=2), part("d", weight=ALONE)], 2) == 6


def test_a_build_runs_once_and_its_failure_stops_only_what_needs_it(clone):
    parts = [part("build.good"), part("build.bad", "false"), part("build.unused"),
             part("a", needs=("build.good",)), part("b", needs=("build.good",)), part("c", needs=("build.bad",))]
    assert clone.release(parts) == (1, ["build.good", "build.bad", "a", "b"])
    assert clone.release(parts) == (1, ["build.bad"])


def test_a_pass_is_remembered_with_its_commit(clone):
    parts = [part("x.good"), part("x.bad", "false"), part("x.empty", "echo 'void: no fault was injected'"), part("y")]
    assert clone.release(parts, "x") == (1, ["x.good", "x.bad", "x.empty"])
    assert clone.release(parts, "x") == (1, ["x.bad", "x.empty"])
    second = clone.commit()
    for word, expected in ("--list", (0, [])), ("--remaining", (1, ["x.bad", "x.empty", "y"])):
        assert clone.release(parts, word) == expected
        assert re.search(f"x.good +not run +{clone.first}", clone.output)
    assert clone.release(parts, "x.good") == (0, ["x.good"])
    (clone.root / "New.swift").touch()
    assert clone.release(parts, "x.good") == (0, ["x.good"])
    assert f"{second}-dirty" in clone.output


def test_an_earlier_pass_does_not_hide_a_failure(clone):
    clone.release([part("a")])
    clone.commit()
    clone.release([part("a", "false")])
    clone.commit()
    assert clone.release([part("a")], "--remaining") == (0, ["a"])


@pytest.mark.parametrize(("line", "ending", "code", "outcome"), [
    ("SKIPPED [1] namespaces need root", "true", 3, "incomplete"),
    ("seed 7: stated exception (9 s)", "true", 0, "exception"),
    ("seed 7: stated exception (9 s)", "echo 'seed 8: not judged'", 3, "incomplete"),
    ("seed 7: stated exception (9 s)", "false", 1, "FAILED")])
def test_the_summary_says_what_was_no_plain_pass(clone, line, ending, code, outcome):
    assert clone.release([part("a", f"echo '{line}'; {ending}")]) == (code, ["a"])
    summary = clone.output.partition("last passed on")[2]
    assert f" {outcome}, " in summary and line in summary


def test_a_case_that_an_etcd_lacks_leaves_a_part_complete(clone):
    assert clone.release([part("a", "echo 'SKIPPED [1] test_registry.py:43: v3 discovery came with etcd 3.6'")]) == (0, ["a"])


def test_the_logs_of_a_failure_outlast_a_rerun(clone):
    writes = 'mkdir "$APUS_LOGS"; echo member >"$APUS_LOGS/m1.log"; echo host >"$TMPDIR/n1.journal"; echo data >"$TMPDIR/db"'
    clone.release([part("a", f"{writes}; echo first; false")])
    clone.release([part("a", f"{writes}; echo second")])
    kept = [file.read_text().strip() for file in (clone.root / ".build-release/a").rglob("*") if file.is_file()]
    assert sorted(kept) == ["first", "host", "member", "second"]
    assert f"failed earlier on {clone.first}" in clone.output


def test_a_cluster_leaves_its_logs(tmp_path, monkeypatch):
    monkeypatch.setenv("APUS_LOGS", str(tmp_path))
    with Cluster(kinds=()) as cluster:
        cluster.new_member("apus", "m1").log.write_text("last words")
    assert [log.read_text() for log in tmp_path.glob("*leaves_its_logs/*/m1.log")] == ["last words"]


@pytest.mark.parametrize("name", ["INT", "TERM"])
def test_an_interrupt_ends_the_children_and_is_no_pass(clone, name):
    # The child ignores SIGINT, and holds a lock for as long as it lives.
    command = f"exec 9>.build-lock; flock 9; trap 'exit 0' INT; (trap '' INT; kill -{name} $PPID; sleep 100; touch .build-survived) & wait"
    clone.release([part("b")])
    clone.commit()
    assert clone.release([part("a"), part("b", command, weight=ALONE), part("c", weight=ALONE)]) == (130, ["a", "b"])
    with open(clone.root / ".build-lock") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
    assert not (clone.root / ".build-survived").exists()
    assert clone.release([part("a"), part("b"), part("c")], "--remaining") == (0, ["b", "c"])
    assert "interrupted earlier" in clone.output


def test_a_part_that_hangs_fails(clone, monkeypatch):
    monkeypatch.setattr(Part, "minutes_max", property(lambda part: part.minutes))
    assert clone.release([part("a", "sleep 100", minutes=0), part("b", weight=ALONE)]) == (1, ["a", "b"])
    assert "did not end" in clone.output


def test_a_pass_on_changing_sources_does_not_count(clone):
    assert clone.release([part("a", "echo >>README"), part("b", weight=ALONE)]) == (130, ["a"])
    assert "a: incomplete" in clone.output


def test_a_limited_run_leaves_out_what_would_not_end(clone):
    assert clone.release([part("a", minutes=60), part("b")], "--minutes=10") == (3, ["b"])


def test_an_unknown_part_and_a_second_run_are_refused(clone):
    with pytest.raises(SystemExit, match="2"):
        clone.release([part("helm")], "hel")
    with open(clone.root / ".build-release/lock", "w") as lock, pytest.raises(SystemExit, match="2"):
        fcntl.flock(lock, fcntl.LOCK_EX)
        clone.release([part("helm")])


def test_the_parts_have_every_fault_and_fit_into_about_six_hours():
    parts = catalogue.parts(seed=1)
    names = {each.name for each in parts}
    assert len(names) == len(parts)
    assert names >= {f"faults.{name}" for name in scenarios.ALL} | {name for each in parts for name in each.needs}
    assert sum(name.startswith("faults.") for name in names) == len(matrix.plan(20))
    assert expected_minutes(parts, cores=2) < 6.5 * 60


def test_the_nightly_workflow_has_every_part():
    workflow = yaml.safe_load((ROOT / ".github/workflows/nightly.yml").read_text())
    groups = {each.name.partition(".")[0] for each in catalogue.parts(seed=1) if not each.is_build}
    assert groups == set(workflow["jobs"]["test"]["strategy"]["matrix"]["part"])
