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


def test_the_quick_build_neither_passes_for_a_full_one_nor_replaces_it(tmp_path):
    for name in ("Package.swift", "Plugins", "Sources", "Tests/Programs", "scripts/support/embed-ui", "packaging"):
        (tmp_path / name).mkdir(parents=True)
    shutil.copy(ROOT / "scripts/build", tmp_path / "scripts")
    for name in ("scripts/support/install-libraries", "packaging/stamp-commit"):
        (tmp_path / name).symlink_to("/bin/true")
    (tmp_path / "swift").write_text("""#!/bin/sh
        [ $1 = build ] || exec echo Swift version 6.3
        [ ! -e interrupt ] || { rm interrupt; exit 1; }
        for program in $APUS_TARGETS; do install -D /bin/true .build/release/$program; done
        echo "compiled $APUS_OPTIMISATION" """)
    (tmp_path / "swift").chmod(0o755)

    def build(*options):
        printed = subprocess.check_output([tmp_path / "scripts/build", *options], env={"PATH": f"{tmp_path}:/usr/bin:/bin"}, text=True)
        return re.findall(r"minutes|(?<=compiled )\w+", printed)

    def is_packable():
        return subprocess.run([ROOT / "packaging/check-build", tmp_path / ".build/release"], check=False).returncode == 0

    assert [build("--quick"), build("--quick"), build("apusutl"), build("--quick")] == [["minutes", "quick"], [], ["minutes", "full"], []]
    assert not is_packable()
    (tmp_path / "interrupt").touch()
    with pytest.raises(subprocess.CalledProcessError):
        build()
    assert not is_packable()
    assert [build(), build("--quick"), build()] == [["full"], [], []]
    assert is_packable()
