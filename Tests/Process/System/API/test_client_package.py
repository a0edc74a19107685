"""A package that imports EtcdClient together with other libraries. It is resolved and planned, but not compiled."""

import json
import os
import re
import subprocess

import pytest
from kit import ROOT

from .importing import OPTIONAL_PACKAGES

# Names that an application or one of its dependencies may well give to a target.
COMMON = ["Base", "HTTP", "TLS", "YAML", "Actors", "Observability", "Member", "Simulation", "TestSupport", "CZlib",
          "COpenSSL", "CLibUV", "CLMDB", "fuzz", "simulate", "launcher"]
MANIFEST = """// swift-tools-version: 6.2
import PackageDescription

let package = Package(
  name: "server",
  dependencies: [
    .package(name: "apus", path: "{root}"),
    .package(url: "https://github.com/hummingbird-project/hummingbird", from: "2.0.0"),
  ],
  targets: [
    .executableTarget(
      name: "server",
      dependencies: [
        .product(name: "EtcdClient", package: "apus"), .product(name: "Hummingbird", package: "hummingbird"),
      ]),
    {targets}
  ])
"""


def plan(package, names):
    """Plans the build of a package that has targets with these names."""
    for name in ["server", *names]:
        (package / "Sources" / name).mkdir(parents=True, exist_ok=True)
        (package / "Sources" / name / "Code.swift").write_text("import EtcdClient\nimport Hummingbird\n" * (name == "server"))
    targets = ", ".join(f'.target(name: "{name}")' for name in names)
    (package / "Package.swift").write_text(MANIFEST.format(root=ROOT, targets=targets))
    return subprocess.run(["swift", "build", "--build-system=native", "--print-manifest-job-graph"], cwd=package,
                          capture_output=True, text=True,
                          timeout=600, check=False)


@pytest.mark.extended
def test_a_package_imports_the_client_and_hummingbird(tmp_path):
    done = plan(tmp_path, COMMON)
    assert done.returncode == 0, done.stderr[-3000:]
    assert "EtcdClient" in done.stdout and "Hummingbird" in done.stdout
    assert not list(tmp_path.glob(".build/*/debug/Modules/*.swiftmodule")), "planning has compiled something"

    # Planning does notice a collision.
    done = plan(tmp_path, ["EtcdAPI"])
    assert done.returncode != 0 and "EtcdAPI" in done.stderr, done.stderr[-3000:]


@pytest.fixture(scope="module")
def targets(tmp_path_factory):
    command = ["swift", "package", "--scratch-path", tmp_path_factory.mktemp("scratch"), "dump-package"]
    return json.loads(subprocess.check_output(command, cwd=ROOT))["targets"]


def test_no_library_target_has_a_common_name(targets):
    names = {target["name"] for target in targets if target["type"] in ("regular", "system")}
    assert "EtcdClient" in names and not names & set(COMMON)


def test_the_client_needs_only_the_libraries_that_its_manual_names(targets):
    needed = {"EtcdClient"}
    for target in reversed(targets):
        if target["name"] in needed:
            needed |= {each["byName"][0] for each in target["dependencies"] if "byName" in each}
    libraries = {target["name"] for target in targets if target["type"] == "system"} & needed
    assert libraries - {"CApusIntrinsics", "CApusResolver"} == {"CApusLibUV", "CApusNGHTTP2", "CApusOpenSSL", "CApusZlib"}


@pytest.mark.extended
@pytest.mark.parametrize("wanted", ["", "apus", "BaseTests"])
def test_the_scripts_fetch_no_optional_package(wanted, tmp_path):
    """The scripts build either all targets or some, which need not include the client."""
    subprocess.run(["swift", "package", "--scratch-path", tmp_path, "resolve"], cwd=ROOT, env=os.environ | {"APUS_TARGETS": wanted}, check=True)
    fetched = {path.name for path in (tmp_path / "checkouts").iterdir()}
    assert "swift-protobuf" in fetched and not fetched & OPTIONAL_PACKAGES


def test_importers_inherit_no_exact_version():
    requirements = re.findall(r'\.package\(\s*url: "[^"]+",\s*([^ ]+)', (ROOT / "Package.swift").read_text())
    assert requirements and set(requirements) == {"from:"}
