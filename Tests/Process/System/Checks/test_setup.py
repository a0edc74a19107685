"""The set-up scripts on other hosts, whose package managers are stand-ins."""

import re
import shutil
import subprocess

import pytest
from kit import PROGRAMS, ROOT

# A compiler that does not find LMDB's header.
WITHOUT_LMDB = f'sed "s/<lmdb.h>/<absent.h>/g" | PATH=/usr/bin:/bin {shutil.which("cc")} "$@"'


def install_libraries(folder, stand_ins):
    for name in ("awk", "bash", "dirname", "echo", "env", "grep", "sed", "xargs"):
        (folder / name).symlink_to(shutil.which(name))
    for name, text in stand_ins.items():
        (folder / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / name).chmod(0o755)
    return subprocess.run([ROOT / "scripts/support/install-libraries"], env={"PATH": str(folder)}, capture_output=True, text=True, check=False)


def test_a_host_with_all_libraries_needs_no_package_manager(tmp_path):
    done = install_libraries(tmp_path, {"cc": WITHOUT_LMDB.replace("absent", "lmdb")})
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


@pytest.mark.parametrize(("manager", "advice"), [
    ("dnf", "dnf install lmdb-devel"), ("pacman", "pacman -S lmdb"), ("apt-get", "apt-get install liblmdb-dev"), ("emerge", "liblmdb-dev")])
def test_an_ordinary_user_learns_what_to_install(tmp_path, manager, advice):
    done = install_libraries(tmp_path, {"cc": WITHOUT_LMDB, "id": "echo 1000", manager: "echo called"})
    assert done.returncode == 1 and done.stderr.endswith(f"{advice}\n") and "called" not in done.stdout


def test_llhttp_stands_in_for_http_parser(tmp_path):
    (tmp_path / "llhttp.h").touch()
    done = install_libraries(tmp_path, {"cc": WITHOUT_LMDB.replace("lmdb", "http_parser") + f" -I {tmp_path}"})
    assert (done.returncode, done.stderr) == (0, "")


def test_debian_uses_apt_although_it_has_dnf(tmp_path):
    done = install_libraries(tmp_path, {"cc": WITHOUT_LMDB, "id": "echo 1000", "dnf": "", "dpkg": "", "apt-get": ""})
    assert done.stderr.endswith("apt-get install liblmdb-dev\n")


def test_apt_installs_only_what_is_missing_and_may_remove_nothing(tmp_path):
    done = install_libraries(tmp_path, {"cc": WITHOUT_LMDB, "id": "echo 0", "apt-get": 'echo "$*" >&2'})
    assert "liblmdb-dev" in done.stdout and re.search(r"^install .*--no-remove liblmdb-dev$", done.stderr, re.MULTILINE)


@pytest.mark.parametrize("minor", [4, 5])
def test_each_etcd_is_the_release_that_its_name_says(minor):
    assert f"Version: 3.{minor}." in subprocess.check_output([PROGRAMS[f"etcd3{minor}"], "--version"], text=True)
