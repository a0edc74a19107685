"""What the maintainer scripts of the Debian package ask systemd to do, recorded by substitutes for its tools."""

import os
import shutil
import subprocess

import pytest
from harness import ROOT

pytestmark = pytest.mark.extended

TOOLS = ("adduser", "deb-systemd-helper", "deb-systemd-invoke", "systemctl", "update-alternatives")


@pytest.fixture
def calls(tmp_path):
    """Runs a maintainer script, as debhelper completes it, and returns the commands that it ran."""
    shutil.copytree(ROOT / "packaging" / "debian", tmp_path / "debian")
    units = tmp_path / "debian" / "apus" / "lib" / "systemd" / "system"
    units.mkdir(parents=True)
    shutil.copy(ROOT / "packaging" / "apus.service", units)
    for command in (["debian/rules", "override_dh_installsystemd"], ["dh_installdeb"]):
        subprocess.run(command, cwd=tmp_path, check=True)
    record = tmp_path / "calls"
    for tool in TOOLS:
        # The unit is new to deb-systemd-helper.
        (tmp_path / tool).write_text(f'#!/bin/sh\necho {tool} "$@" >>{record}\n[ "$1" != debian-installed ]\n')
        (tmp_path / tool).chmod(0o755)

    def run(name, *arguments):
        record.write_text("")
        # The scripts look for this directory to learn whether systemd is running.
        script = (tmp_path / "debian" / "apus" / "DEBIAN" / name).read_text().replace("/run/systemd/system", str(tmp_path))
        subprocess.run(["sh", "-c", script, name, *arguments], env={"PATH": f"{tmp_path}:{os.defpath}"}, check=True)
        return record.read_text().splitlines()
    return run


def test_only_a_running_member_is_restarted_and_removal_stops_it(calls):
    assert [call for call in calls("postinst", "configure", "") if "start" in call or " enable " in call] == []
    assert "deb-systemd-invoke try-restart apus.service" in calls("postinst", "configure", "0.0.1")
    assert "deb-systemd-invoke stop apus.service" not in calls("prerm", "upgrade", "0.2.0")
    assert "deb-systemd-invoke stop apus.service" in calls("prerm", "remove")
