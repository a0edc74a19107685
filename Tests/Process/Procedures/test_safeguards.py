"""Recoveries for which etcd 3.5 is no reference, because it lacks the feature or does worse."""

import shutil
import subprocess

import kit
import pytest
from kit.store_files import flip_beyond_mending

from .deployment import FORCE, TIMEOUT, Backup, Deployment, NotYet, read
from .procedures import force, found


@pytest.fixture
def site():
    with Deployment("apus") as deployment:
        yield deployment


def test_an_emptied_first_member_stops_serving_its_empty_store(site):
    found(site, how="grown")
    site.verify()
    first, *others = site.members
    site.crash(*site.members)
    site.wipe(first)
    site.boot_early(first)
    site.boot(*others)
    site.verify(others)

    def serves_wrong_data():
        try:
            return read(first) != site.data
        except NotYet:
            return False

    site.retry(lambda: site.require(not serves_wrong_data(), "the emptied member still serves"))
    site.observe(others)
    assert not serves_wrong_data()


@pytest.mark.parametrize("lists", ["itself", "unchanged"])
def test_a_forgotten_flag_does_not_split_the_cluster(site, lists):
    found(site)
    survivor = site.members[0]
    site.verify()
    force(site, survivor, lists=lists)
    site.shut_down(survivor)
    survivor.flags.append(FORCE)
    site.boot(survivor)
    site.verify()


def test_a_repair_survives_the_replacement_of_the_program(site, monkeypatch, tmp_path):
    built, installed, upgrade = kit.PROGRAMS["apus"], tmp_path / "apus", tmp_path / "apus.new"
    shutil.copy(built, installed)
    monkeypatch.setitem(kit.PROGRAMS, "apus", installed)
    site.flags.append("--scrub-interval=300ms")
    found(site)
    member = site.members[0]
    site.data = {"data/damaged": "short-secret"}
    site.put(member, site.data)
    kit.until(lambda: b"short-secret" in member.store_tree.read_bytes(), TIMEOUT)

    # A package manager renames the new file over the old one.
    shutil.copy(built, upgrade)
    upgrade.rename(installed)
    flip_beyond_mending(member, "short-secret")
    member.wait_log("repaired the store", TIMEOUT)  # This fails if the process exits.
    site.verify()


@pytest.mark.parametrize("size", [1, 3])
def test_a_restored_directory_needs_no_snap_file(site, size):
    """etcdutl 3.8 writes only the database and the WAL (etcdutl/snapshot/v3_snapshot.go: saveWALAndSnap)."""
    site.members = [original := site.host("original")]
    site.boot(original)
    site.verify()
    backup = site.back_up(original)
    site.wipe(original)
    site.members = [site.host(f"m{number + 1}") for number in range(size)]
    for member in site.members:
        site.restore(member, backup, site.members)
        (snap,) = member.data.glob("member/snap/*.snap")
        snap.unlink()
    for _ in range(2):
        site.boot(*site.members)
        for member in site.members:
            member.wait_ready(TIMEOUT, needs=site.members)
        site.verify()
        site.crash(*site.members)


def test_a_forced_start_of_a_removed_member_names_the_command_that_saves_its_data(site):
    found(site, size="2")
    site.verify()
    # Only a leader is certain to learn from its own log that its removal is committed.
    removed = site.leader(TIMEOUT)
    del site.supervised[removed]
    site.expel(removed)
    removed.process.wait(TIMEOUT)
    site.wipe(*site.members)

    removed.flags.append(FORCE)
    assert removed.start().process.wait(TIMEOUT) != 0
    assert "apusutl snapshot save" in removed.log_since_start()

    backup = Backup(site.folder / "saved.db", site.data)
    subprocess.run([kit.APUSUTL, "snapshot", "save", backup.file, "--data-dir", removed.data],
                   check=True, timeout=TIMEOUT)
    site.members = [removed]
    site.restore(removed, backup, site.members, "own")
    site.boot(removed)
    site.verify()


def test_a_rehearsal_directory_can_be_refreshed_in_place(site):
    """The mark of the first rehearsal's forced start survives the copying."""
    found(site)
    original, rehearsal = site.members[0], site.host("rehearsal")
    rehearsal.flags.append(FORCE)
    for _ in range(2):
        site.verify()
        site.shut_down(original)
        subprocess.run(["cp", "-aT", "--remove-destination", "--sparse=always", original.data, rehearsal.data], check=True)
        site.boot(rehearsal)
        rehearsal.wait_log("forcing restart member", TIMEOUT)
        site.expect(rehearsal, site.data)
        site.shut_down(rehearsal)
        site.boot(original)
    site.verify()


def test_a_restored_member_serves_once_the_old_quorum_is_stopped(site):
    found(site, how="grown")
    site.verify()
    first, *others = site.members
    backup = site.back_up(first)
    site.verify()
    site.restore(first, backup, [first])
    site.boot(first)
    first.wait_log("in standby because its history differs", TIMEOUT)
    site.verify(others)
    site.crash(others[0])
    site.expect(first, backup.data)
