"""Data directories and backups that earlier releases wrote still open, and hold what they held then."""

import os
import pathlib
import subprocess

import pytest
from kit import BUILD, ROOT

SAMPLES = pathlib.Path(os.environ.get("APUS_SAMPLES", ROOT.parent / "shared" / "data"))
# The samples' members have fixed ports, which other tests may be using. No member outlives the PID namespace.
ISOLATED = ["unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]


@pytest.mark.parametrize("archive", sorted(path.name for path in SAMPLES.glob("data-*.tar.*")))
def test_a_sample_opens(archive, tmp_path):
    if subprocess.run([*ISOLATED, "true"], check=False).returncode:
        pytest.skip("needs the right to create namespaces")
    subprocess.run(["tar", "--no-same-owner", "-xf", SAMPLES / archive, "-C", tmp_path], check=True)
    subprocess.run([*ISOLATED, "sh", "-c", 'ip link set lo up && ./open.sh "$0"', BUILD.resolve()],
                   cwd=tmp_path, check=True, timeout=300)
