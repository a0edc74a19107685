"""CPU and memory profiles under /debug/pprof."""

import contextlib
import os
import pathlib
import resource
import shutil
import signal
import subprocess

import kit
import pytest
from kit import BUILD, ROOT, Cluster, Writer, load, profiles, programs, until


@contextlib.contextmanager
def started(*flags):
    with Cluster(("apus",), ["--enable-pprof", *flags]) as cluster:
        yield cluster.members[0]


@pytest.fixture
def member():
    with started() as member:
        yield member


def timers(member):
    return pathlib.Path(f"/proc/{member.process.pid}/timers").read_text().count("ClockID")


@contextlib.contextmanager
def long_profile(member):
    with profiles.request(member, "profile?seconds=3600") as connection:
        until(lambda: timers(member), 60, "sampling")
        yield connection


def expect_names(member):
    with Writer(member.cluster):
        until(lambda: profiles.fetch(member).has_callers_in("StoreActor"), 120, "a profile with the store's functions")


def test_cpu_time_has_names_and_callers(member):
    expect_names(member)
    assert timers(member) == 0


@pytest.mark.extended
def test_a_stripped_program_has_names_even_after_an_upgrade(tmp_path, monkeypatch):
    program = shutil.copy(BUILD / "apus", tmp_path)
    subprocess.run([ROOT / "packaging/embed-functions", program], check=True)
    subprocess.run(["strip", program], check=True)
    monkeypatch.setitem(kit.PROGRAMS, "apus", program)
    with started() as member:
        os.unlink(program)
        expect_names(member)
        before = load.memory_mib(member.cluster, "RssAnon")
        for _ in range(2):
            profiles.fetch(member)
        assert load.memory_mib(member.cluster, "RssAnon") < before + 8, "the unpacked symbols stay in memory"


def test_a_thread_that_starts_later_is_sampled():
    def threads():
        return profiles.fetch(member, "goroutine").flat

    with started("--snapshot-count=5", "--snapshot-catchup-entries=1") as member, long_profile(member), Writer(member.cluster):
        assert "snapshot" not in threads()
        until(lambda: member.log_text().count("saved snapshot") >= 2, 60, "a shortened Raft log")
        member.cluster.add("apus", "learner", learner=True)
        until(lambda: "snapshot" in threads(), 60, "the thread that sends a snapshot")
        until(lambda: timers(member) == threads().total(), 60, "a timer for each thread")


def test_one_profile_runs_until_its_client_leaves(member):
    with pytest.raises(profiles.Refused, match=r"400 .* at most 3600"):
        profiles.fetch(member, "profile?seconds=3601")
    with long_profile(member), pytest.raises(profiles.Refused, match=r"500 .* already in use"):
        profiles.fetch(member)
    until(lambda: not timers(member), 60, "the end of sampling")
    assert profiles.fetch(member).measures == ["samples/count", "cpu/nanoseconds"]


def test_a_stop_ends_the_profile(member):
    with long_profile(member) as connection:
        assert member.stop(60) in (0, -signal.SIGTERM)
        assert connection.getresponse().status == 503


def test_a_refused_timer_is_reported(member):
    limits = resource.prlimit(member.process.pid, resource.RLIMIT_SIGPENDING)
    resource.prlimit(member.process.pid, resource.RLIMIT_SIGPENDING, (0, limits[1]))
    with pytest.raises(profiles.Refused, match=r"500 .* timer_create"):
        profiles.fetch(member)
    resource.prlimit(member.process.pid, resource.RLIMIT_SIGPENDING, limits)
    profiles.fetch(member)


def test_memory_by_its_use(member):
    load.fill(member.endpoint, 1000)
    until(lambda: profiles.fetch(member, "heap").flat["key index (estimated)"] == 100_000, 60, "the keys in the profile")
    heap = profiles.fetch(member, "allocs")
    assert heap.measures == ["inuse_space/bytes"] and heap.flat["mapped files"] and heap.flat["other memory"]
    assert heap.flat.total() == pytest.approx(member.metric("process_resident_memory_bytes"), rel=0.3)
    for page in ("block", "mutex"):
        assert profiles.fetch(member, page).measures == ["contentions/count", "delay/nanoseconds"]


def test_the_sampler_survives_rare_situations(tmp_path):
    crash, sampler = (ROOT / "Sources/CLibraries" / name for name in ("CCrash", "CSampler"))
    subprocess.run(["clang", "-fno-omit-frame-pointer", "-I", crash, "-I", sampler / "include", crash / "stacks.c", sampler / "sampler.c",
                    pathlib.Path(__file__).with_name("sampled.c"), "-o", tmp_path / "sampled"], check=True)
    for situation in ("wild-frames", "other-handler", "restart"):
        subprocess.run([tmp_path / "sampled", situation], check=True, timeout=120)


@pytest.mark.extended
def test_go_reads_every_profile(member, tmp_path):
    go = programs.find("go")
    with Writer(member.cluster) as writer:
        writer.wait_for(1)
        for page, expected in [("profile?seconds=5", " StoreActor."), ("heap", "other memory"), ("allocs", "mapped files"),
                               ("goroutine", "apus-store"), ("block", "Type: delay"), ("mutex", "Type: delay")]:
            assert expected in subprocess.check_output([go, "tool", "pprof", "-top", f"{member.client_url}/debug/pprof/{page}"],
                                                       env=os.environ | {"PPROF_TMPDIR": str(tmp_path)}, text=True)
