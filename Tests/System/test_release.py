"""The version and the commit in the programs, and the files and workflows of a release."""

import os
import shutil
import subprocess

import programs
import pytest
import yaml
from harness import BUILD, ROOT


def output(*command, **options):
    return subprocess.check_output(command, text=True, **options)


VERSION = output(ROOT / "packaging/version").strip()


def test_programs_and_chart_have_one_version():
    chart = yaml.safe_load((ROOT / "packaging/helm/apus/Chart.yaml").read_text())
    reported = {output(BUILD / program, "--version").split()[-1] for program in ("apus", "launcher", "apus-bench")}
    assert {chart["version"], chart["appVersion"], *reported} == {VERSION}


def test_the_changelog_has_the_version():
    assert f"\n## {VERSION}\n" in (ROOT / "CHANGELOG.md").read_text()


def test_the_commit_is_written_into_the_linked_program(tmp_path):
    program = shutil.copy(BUILD / "apus", tmp_path)
    for commit in ("0123456789ab-dirty", "fedcba9"):
        output(ROOT / "packaging/stamp-commit", program, commit)
        assert f"\nGit SHA: {commit}\n" in output(program, "--version")


def test_a_tag_with_another_version_is_refused(tmp_path):
    done = subprocess.run([ROOT / "packaging/build-release", "v0.0.1", tmp_path / "release"], capture_output=True, text=True, check=False)
    assert done.returncode == 1 and f"the version is {VERSION}" in done.stderr


@pytest.mark.extended
def test_the_workflows():
    subprocess.run([programs.find("actionlint"), *ROOT.glob(".github/workflows/*.yml")], cwd=ROOT, check=True)


@pytest.mark.extended
@pytest.mark.skipif(os.geteuid() != 0, reason="building the image needs root")
def test_every_package_has_the_version_the_commit_and_the_alerts(tmp_path):
    folder = tmp_path / "release"
    output(ROOT / "packaging/build-release", f"v{VERSION}", folder, env=os.environ | {"APUS_BUILD": str(BUILD)})
    assert output("sha256sum", "--check", "SHA256SUMS", cwd=folder).count(VERSION) == 7
    assert " etcd-v3." in (folder / "SHA256SUMS").read_text()
    output("sh", "-ec", """mkdir tarball chart layers image
        tar -xf apus*.tar.gz -C tarball --strip-components=1; tar -xf *.tgz -C chart; dpkg-deb -x *.deb deb
        tar -xf apus-[0-9]*-image.tar -C layers; tar -xf layers/*.tar -C image; tar -xf *-symbols.tar.xz""", cwd=folder)
    for program in ("tarball/bin/apus", "deb/usr/bin/apus", "image/usr/lib/apus/apus"):
        assert output(folder / program, "--version") == output(BUILD / "apus", "--version")
        build_id = output("readelf", "--notes", folder / program).partition("Build ID: ")[2].split()[0]
        assert "apus_main" in output("nm", folder / "symbols" / f"{build_id}.debug")
    for place in ("tarball", "chart/apus", "deb/usr/share/apus", "image/usr/share/apus"):
        assert {"alerts.yaml", "dashboard.json"} <= set(os.listdir(folder / place))
