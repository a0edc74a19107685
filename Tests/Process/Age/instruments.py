"""Measures what a process holds, and controls its clocks. RSS would hide a leak of 100 bytes, and a leak checker would
ignore what is still reachable, so ageing.c counts the live blocks."""

import mmap
import os
import re
import struct
import time
from pathlib import Path

from kit import shims

ORIGIN, SPEED, LEAPS = range(3)


class Instruments:
    """Applies to the processes that get its `environment`."""

    def __init__(self, folder, speed=1):
        self.folder = folder / "instruments"
        self.folder.mkdir()
        library = shims.build("ageing", self.folder, "-O2", "-Wall", "-Werror")
        with open(self.folder / "pace", "w+b") as file:
            file.truncate(4096)
            self.pace = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
        self.pace[ORIGIN], self.pace[SPEED] = time.monotonic_ns(), speed
        self.environment = {"LD_PRELOAD": str(library), "AGEING_FOLDER": str(self.folder)}

    def leap(self, seconds):
        self.pace[LEAPS] += seconds * 10**9

    def time(self):
        """The Unix time that the processes see."""
        return time.time() + ((time.monotonic_ns() - self.pace[ORIGIN]) * (self.pace[SPEED] - 1) + self.pace[LEAPS]) / 1e9

    def heap(self, pid):
        return dict(zip(("blocks", "heap bytes"), struct.unpack_from("qq", (self.folder / str(pid)).read_bytes()), strict=True))

    def footprint(self, pid, data):
        process = Path(f"/proc/{pid}")
        return self.heap(pid) | {
            "descriptors": len(os.listdir(process / "fd")), "threads": len(os.listdir(process / "task")),
            "mappings": (process / "maps").read_text().count("\n"),
            "files": sum(len(folders + files) for _, folders, files in os.walk(data)) if data else 0}

    def measure(self, processes):
        """Takes the pid and the data directory of each process by its name, and returns figures by that name and their kind.
        Each is the lowest of several, because work that is under way holds more."""
        lowest = {}
        for _ in range(20):
            time.sleep(0.05)
            for name, (pid, data) in processes.items():
                for kind, figure in self.footprint(pid, data).items():
                    lowest[name, kind] = min(figure, lowest.get((name, kind), figure))
        return lowest | {(name, "stack bytes"): stack_bytes(pid) for name, (pid, _) in processes.items()}


def stack_bytes(pid):
    """The resident part of all stacks, which is as much as they have ever needed. A thread's stack is the anonymous mapping
    right above a small one without access, its guard (pthread_attr_setguardsize(3))."""
    total, guard_end = 0, None
    for begin, end, access, name, resident in re.findall(
            r"^(\w+)-(\w+) (\S+) \S+ \S+ \d+ *(.*)\n(?:.*\n)*?Rss: +(\d+)", Path(f"/proc/{pid}/smaps").read_text(), re.MULTILINE):
        if name == "[stack]" or (begin == guard_end and not name and int(end, 16) - int(begin, 16) <= 16 << 20):
            total += int(resident) << 10
        guard_end = end if access == "---p" and int(end, 16) - int(begin, 16) <= 1 << 20 else None
    return total
