import fcntl
import os
import pathlib
import subprocess

import pytest
from kit import ROOT, Cluster

from .repeats import Attempt

ATTEMPT = Attempt()


def pytest_collection_modifyitems(items):
    # Whatever takes minutes begins first, so that no worker is left with it in the end. What runs alone comes last: it
    # waits for all that run, and all others wait for it.
    items.sort(key=lambda item: bool(item.get_closest_marker("alone")) - bool(item.get_closest_marker("long")))
    for item in items:
        parameters = str(getattr(getattr(item, "callspec", None), "params", ""))
        if "etcd" in parameters and "apus" not in parameters:
            item.add_marker(pytest.mark.flaky(reruns=2, condition=ATTEMPT))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup():
    ATTEMPT.begin()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(call):
    if call.excinfo:
        ATTEMPT.failed(call.excinfo.value)


@pytest.fixture(autouse=True)
def elbow_room(request, tmp_path_factory):
    """With several workers (`pytest -n`) a test marked `alone`, one that measures time, runs while no other test does."""
    shared = tmp_path_factory.getbasetemp().parent  # by all workers
    with open(shared / "door", "w") as door, open(shared / "room", "w") as room:
        # Whoever waits for an empty room holds the door, so that no others go in before.
        fcntl.flock(door, fcntl.LOCK_EX)
        fcntl.flock(room, fcntl.LOCK_EX if request.node.get_closest_marker("alone") else fcntl.LOCK_SH)
        fcntl.flock(door, fcntl.LOCK_UN)
        yield


@pytest.fixture(scope="module")
def apus():
    """A running cluster of three Apus members, shared by the tests of a module."""
    with Cluster(("apus", "apus", "apus")) as cluster:
        yield cluster


@pytest.fixture
def disk(tmp_path):
    """A small file system of its own."""
    mount = tmp_path / "disk"
    mount.mkdir()
    if os.geteuid() != 0 or subprocess.run(["mount", "-t", "tmpfs", "-o", "size=300m", "tmpfs", mount],
                                           check=False, capture_output=True).returncode:
        pytest.skip("needs the right to mount")
    yield mount
    subprocess.run(["umount", "-l", mount], check=False)


@pytest.fixture(scope="module")
def image(tmp_path_factory):
    """The image, unpacked as a bundle that runtimes take. APUS_IMAGE names a folder with one that is to be used as it is."""
    if "APUS_IMAGE" in os.environ:
        return pathlib.Path(os.environ["APUS_IMAGE"])
    folder = tmp_path_factory.getbasetemp().parent / "image"  # for all workers
    folder.mkdir(exist_ok=True)
    with open(folder / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "bundle" / "config.json").exists():
            subprocess.run([ROOT / "packaging" / "build-image", f"oci:{folder}/layout:apus"], check=True)
            subprocess.run(["umoci", "unpack", "--image", f"{folder}/layout:apus", folder / "bundle"], check=True)
    return folder
