"""The libraries that tests preload into a program. Each source says what it does."""

import pathlib
import subprocess


def build(name, folder, *options):
    """Compiles NAME.c into the folder, and returns the library's path."""
    library, source = folder / f"{name}.so", pathlib.Path(__file__).with_name(f"{name}.c")
    subprocess.run(["cc", "-shared", "-fPIC", *options, "-o", library, source, "-ldl"], check=True)
    return library
