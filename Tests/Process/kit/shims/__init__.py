"""The libraries that tests preload into a program. Each source says what it does."""

import functools
import pathlib
import subprocess
import tempfile


@functools.cache
def compiled(name, options):
    with tempfile.TemporaryDirectory() as folder:
        library, source = pathlib.Path(folder, "shim.so"), pathlib.Path(__file__).with_name(f"{name}.c")
        subprocess.run(["cc", "-shared", "-fPIC", *options, "-o", library, source, "-ldl"], check=True)
        return library.read_bytes()


def build(name, folder, *options):
    """Puts the library of NAME.c into the folder, and returns its path."""
    library = folder / f"{name}.so"
    library.unlink(missing_ok=True)  # A running program may have it mapped.
    library.write_bytes(compiled(name, options))
    return library
