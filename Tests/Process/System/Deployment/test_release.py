"""The version and the commit in the programs, and the files and workflows of a release."""

import hashlib
import json
import os
import shutil
import subprocess

import pytest
import yaml
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
from kit import BUILD, ROOT, programs


def output(*command, **options):
    return subprocess.check_output(command, text=True, **options)


VERSION = output(ROOT / "packaging/version").strip()


def test_packages_name_the_release_of_etcd_that_the_program_reports():
    assert output(BUILD / "apus", "--version").startswith(f"etcd Version: {output(ROOT / 'packaging/version', '--etcd')}")
    assert output(ROOT / "packaging/version", "--etcd").count(".") == 2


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


def libraries_in_sbom(download):
    """The package URLs by name, once CycloneDX's own validator has accepted the SBOM."""
    text = download.with_name(f"{download.name}.cdx.json").read_text()
    assert JsonStrictValidator(SchemaVersion.V1_5).validate_str(text) is None
    sbom = json.loads(text)
    assert sbom["metadata"]["component"]["hashes"][0]["content"] == hashlib.sha256(download.read_bytes()).hexdigest()
    return {each["name"]: each["purl"] for each in sbom["components"] if each["type"] == "library"}


@pytest.mark.skipif(not (BUILD / "../../checkouts").exists(), reason="APUS_BUILD has only copies of the programs")
def test_an_sbom_names_each_library_as_scanners_know_it(tmp_path):
    download = tmp_path / "apus.tar.gz"
    download.write_text("programs")
    output(ROOT / "packaging/write-sbom", download, input="zlib 1:1.2.13+dfsg-1\n" * 2 + "swift-log 1.0.0\n")
    libraries = libraries_in_sbom(download)
    assert "/zlib@1%3A1.2.13%2Bdfsg-1?arch=source&distro=" in libraries["zlib"]
    assert "swift-log" not in libraries
    assert libraries["github.com/apple/swift-log"].startswith("pkg:swift/github.com/apple/swift-log@1.")


@pytest.mark.parametrize(("version", "is_refused"), [("5.10.1", True), ("6.1.3", True), ("6.2.3", False), ("6.10-dev", False)])
def test_an_old_swift_is_refused_before_the_build(tmp_path, version, is_refused):
    (tmp_path / "swift").write_text(f"#!/bin/sh\necho 'Swift version {version} (swift-{version}-RELEASE)'\n")
    (tmp_path / "swift").chmod(0o755)
    done = subprocess.run([ROOT / "scripts/build", "--packages"], env=os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}"},
                          capture_output=True, text=True, check=False)
    assert (done.returncode, "install Swift 6.2.3 or newer" in done.stderr) == (int(is_refused), is_refused)


@pytest.mark.extended
def test_the_workflows():
    subprocess.run([programs.find("actionlint"), *ROOT.glob(".github/workflows/*.yml")], cwd=ROOT, check=True)


@pytest.mark.extended
@pytest.mark.skipif(os.geteuid() != 0, reason="building the image needs root")
def test_every_package_has_the_version_the_commit_and_the_alerts(tmp_path):
    folder = tmp_path / "release"
    output(ROOT / "packaging/build-release", f"v{VERSION}", folder, env=os.environ | {"APUS_BUILD": str(BUILD)})
    assert output("sha256sum", "--check", "SHA256SUMS", cwd=folder).count(VERSION) == 11
    for download in (*folder.glob("*.tar.gz"), *folder.glob("*.deb"), *folder.glob("*-image.tar")):
        libraries = libraries_in_sbom(download)
        assert {"github.com/swiftlang/swift", "github.com/apple/swift-protobuf"} <= set(libraries)
        assert ("openssl" in libraries) == (download.suffix != ".deb")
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
