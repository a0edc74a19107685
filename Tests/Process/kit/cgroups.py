"""A memory limit for members, which counts their page cache too."""

import contextlib
import os
import pathlib
import re


class MemoryGroup:
    """A cgroup inside this process's own. Put `prefix` before a program to start it there."""

    NEEDS = "write access to the memory controller of cgroup v1"

    def __init__(self):
        own = re.search(r":memory:(.*)", pathlib.Path("/proc/self/cgroup").read_text())
        self.folder = pathlib.Path(f"/sys/fs/cgroup/memory{own[1] if own else '/none'}") / f"apus-measure-{os.getpid()}"
        self.is_available = os.access(self.folder.parent, os.W_OK)
        self.prefix = ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', str(self.folder)]

    @contextlib.contextmanager
    def created(self):
        self.folder.mkdir()
        try:
            yield self
        finally:
            self.folder.rmdir()

    def limit(self, size):
        (self.folder / "memory.limit_in_bytes").write_text(str(size))
