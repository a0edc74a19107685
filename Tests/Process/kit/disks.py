"""File systems for the members' data."""

import contextlib
import os
import shutil
import subprocess

import pytest


def folder_in_memory():
    """/dev/shm if it can hold a cluster and its preloaded libraries, or else None. Docker's has 64 MiB and is noexec."""
    if not os.access("/dev/shm", os.W_OK) or os.statvfs("/dev/shm").f_flag & os.ST_NOEXEC:
        return None
    return "/dev/shm" if shutil.disk_usage("/dev/shm").free > 2 << 30 else None


def fill_disk(disk):
    """Uses up all free space of the file system at `disk`, with a file named `ballast`."""
    with contextlib.suppress(OSError), open(disk / "ballast", "ab", buffering=0) as ballast:
        while True:
            ballast.write(bytes(1 << 20))


@contextlib.contextmanager
def mounted(folder, *command):
    folder.mkdir()
    if os.geteuid() != 0 or subprocess.run([*command, folder], check=False, capture_output=True).returncode:
        pytest.skip(f"cannot mount with {command}")
    try:
        yield folder
    finally:
        subprocess.run(["umount", "-l", folder], check=False)
