"""Programs from conda-forge that tests need. Each is installed when it is first asked for."""
import os
import pathlib
import shutil
import subprocess

import pytest

from .paths import ROOT

INSTALLER = ROOT / "scripts" / "support" / "install-programs"
PACKAGES = {
    "actionlint": "actionlint",
    "coredns": "coredns",
    "go": "go-nocgo",
    "helm": "kubernetes-helm",
    "kube-apiserver": "kubernetes-server",
    "kube-controller-manager": "kubernetes-server",
    "kube-proxy": "kubernetes-node",
    "kube-scheduler": "kubernetes-server",
    "kubectl": "kubernetes-client",
    "kubelet": "kubernetes-node",
    "minio": "minio-server",
    "weed": "seaweedfs",
}


def find(program):
    """The path of the program. Where micromamba is missing, it is taken from PATH, or the test is skipped."""
    if not shutil.which("micromamba"):
        return shutil.which(program) or pytest.skip(
            f"needs {program}: put it on PATH, or install micromamba, which gets {PACKAGES[program]} from conda-forge")
    folder = subprocess.run([INSTALLER, PACKAGES[program]], stdout=subprocess.PIPE, text=True, check=True).stdout
    return str(pathlib.Path(folder.strip()) / program)


def install_packages(*names):
    """Installs the Debian packages that are missing. They may start services, so the test is skipped without consent."""
    if os.environ.get("APUS_DISPOSABLE_HOST") != "1":
        pytest.skip(f"installs {', '.join(names)} on this host; set APUS_DISPOSABLE_HOST=1 to allow that")
    subprocess.run([INSTALLER.with_name("install-packages"), *names], check=True)
