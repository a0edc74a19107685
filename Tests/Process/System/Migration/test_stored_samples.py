"""Data directories and backups that earlier releases wrote still open, and hold what they held then.

Each archive is named after the commit that wrote it. Its README.txt says what it holds, and its make.sh how it was made."""

import os
import pathlib
import subprocess
import tempfile

import pytest
from kit import BUILD, ROOT, crashes

SAMPLES = ROOT / "Tests/Process/System/samples"
# A sample needs about a hundred logins, so CI opens only that of the last release.
NEWEST = "data-e0cf6b6.tar.xz"
OLDER = sorted({path.name for path in SAMPLES.glob("data-*.tar.*")} - {NEWEST})
# The samples' members have fixed ports, which other tests may be using. No member outlives the PID namespace.
ISOLATED = ["unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]


@pytest.mark.parametrize("archive", [NEWEST, *(pytest.param(name, marks=pytest.mark.extended) for name in OLDER)])
def test_a_sample_opens(archive, tmp_path):
    if subprocess.run([*ISOLATED, "true"], check=False).returncode:
        pytest.skip("needs the right to create namespaces")
    # The preallocated WAL segments take a gigabyte, so they are removed at once. With KEEP, open.sh leaves the members' logs.
    with tempfile.TemporaryDirectory(dir=tmp_path) as folder:
        subprocess.run(["tar", "--no-same-owner", "-xf", SAMPLES / archive, "-C", folder], check=True)
        # These scripts compare the hash of the restored history.
        for script in pathlib.Path(folder).glob("*.sh"):
            script.write_text(script.read_text().replace(" backup restore ", " backup restore --bump-revision=0 "))
        subprocess.run([*ISOLATED, "sh", "-c", 'ip link set lo up && ./open.sh "$0"', BUILD.resolve()],
                       cwd=folder, env=os.environ | {"TMPDIR": folder, "KEEP": "1", "ETCDCTL_DIAL_TIMEOUT": "60s"}, check=True, timeout=300)
        logs = list(pathlib.Path(folder).glob("tmp.*/*.log"))
        assert logs
        for log in logs:
            crashes.check(log.name, log.read_text(errors="replace"))
