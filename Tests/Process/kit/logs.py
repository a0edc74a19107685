"""Saves logs from folders that are about to be deleted."""

import contextlib
import os
import pathlib
import re
import shutil

# Those of a proxy, of a member, and of an example host.
NAMES = re.compile(r"log|.*\.log|n\d\.(journal|boot)")


def copy(source, target):
    """Copies the logs at any depth. A test may have broken the disk, so what cannot be read is left out."""
    for folder, _, names in os.walk(source):
        for name in filter(NAMES.fullmatch, names):
            file = pathlib.Path(folder, name)
            with contextlib.suppress(OSError):
                if file.is_file():
                    place = target / file.parent.relative_to(source)
                    place.mkdir(parents=True, exist_ok=True)
                    shutil.copy(file, place)


def keep(folder):
    """Copies the logs into APUS_LOGS, if that is set. It does so for every test, because one can fail after its cluster has ended."""
    if target := os.environ.get("APUS_LOGS"):
        test = os.environ.get("PYTEST_CURRENT_TEST", "").rpartition(" ")[0]
        copy(folder, pathlib.Path(target, re.sub(r"[^\w.]+", "-", test)[:200], folder.name))
