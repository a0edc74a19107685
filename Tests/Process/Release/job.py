"""One run of a part, with its processes and files."""

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from kit import logs

from .results import FAILED, INTERRUPTED, OK, Result, Results, judge
from .schedule import Part


class Job:
    def __init__(self, part: Part, root: Path, results: Results) -> None:
        self.part, self.results, self.began = part, results, time.monotonic()
        runs = results.folder / part.name
        runs.mkdir(exist_ok=True)
        self.folder = Path(tempfile.mkdtemp(prefix=time.strftime("%Y%m%d-%H%M%S-"), dir=runs))
        self.folder.chmod(0o755)
        self.output, self.members = self.folder / "output.log", self.folder / "members"
        # Runs of pytest would otherwise share an image and delete each other's files. The path is short because it
        # will hold sockets, and open like /tmp because some tests change their user.
        self.scratch = Path(tempfile.mkdtemp(prefix="apus-"))
        self.scratch.chmod(0o1777)
        environment = os.environ | {
            "TMPDIR": str(self.scratch), "APUS_LOGS": str(self.members), "PYTHONUNBUFFERED": "1",
            # With this, the scripts do not build the programs again.
            "APUS_BUILD": os.environ.get("APUS_BUILD") or str(root / ".build/release")}
        with self.output.open("wb") as output:
            self.process = subprocess.Popen(["bash", "-c", part.command], cwd=root, env=environment, start_new_session=True,
                                            stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def has_ended(self) -> bool:
        """Does not reap the process, so that no other group can get its ID before `kill`."""
        return os.waitid(os.P_PID, self.process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None

    def send(self, number: int) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)

    def kill(self) -> int:
        """Ends whatever is left of the part, and returns its exit code."""
        self.send(signal.SIGKILL)
        return self.process.wait()

    def is_overdue(self) -> bool:
        return time.monotonic() - self.began > 60 * self.part.minutes_max

    def finish(self, was_stopped: bool = False) -> Result:
        outcome, remarks = judge(self.kill(), self.output.read_text(errors="replace"))
        if was_stopped and self.is_overdue():
            outcome, remarks = FAILED, [f"it did not end within {self.part.minutes_max:.0f} minutes"]
        elif was_stopped:
            outcome = INTERRUPTED
        if outcome == OK:
            shutil.rmtree(self.members, ignore_errors=True)
        else:
            logs.copy(self.scratch, self.members)
        # The output of a failure can refer to data in there.
        if outcome != FAILED:
            # A killed test can leave a mount behind.
            subprocess.run(["rm", "-rf", "--one-file-system", self.scratch], check=False)
        return self.results.add(self.part.name, outcome, remarks, round(time.monotonic() - self.began), self.folder)
