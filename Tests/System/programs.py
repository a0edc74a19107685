"""Programs from conda-forge that tests need. Each is installed when it is first asked for."""
import pathlib
import subprocess

INSTALLER = pathlib.Path(__file__).resolve().parents[2] / "scripts" / "install-programs"
PACKAGES = {
    "helm": "kubernetes-helm",
    "kube-apiserver": "kubernetes-server",
    "kubectl": "kubernetes-client",
    "minio": "minio-server",
    "promtool": "prometheus",
    "weed": "seaweedfs",
}


def find(program):
    """The path of the program."""
    folder = subprocess.run([INSTALLER, PACKAGES[program]], stdout=subprocess.PIPE, text=True, check=True).stdout
    return str(pathlib.Path(folder.strip()) / program)
