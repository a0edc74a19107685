"""The copy of the checkout in which every slip stands behind its switch."""

import collections
import pathlib
import shutil
import subprocess

from . import slips, switch

ROOT = pathlib.Path(__file__).resolve().parents[3]
CHECKOUT = switch.FOLDER / "checkout"
PROGRAMS = CHECKOUT / ".build-test" / "debug"


def build(found: list[slips.Slip]) -> None:
    """Writes only the files that have changed, so that a second build is short."""
    files = {path: (ROOT / path).read_bytes() for path in listed_files()}
    by_file = collections.defaultdict(list)
    for number, slip in enumerate(found):
        by_file[pathlib.Path("Sources", slip.path)].append((number, slip))
    for path, numbered in by_file.items():
        files[path] = slips.plant(files[path].decode(), numbered).encode()
        module = pathlib.Path(*path.parts[:3 if path.parts[1] in ("Server", "Support", "Tools") else 2])
        files[module / "Slip.swift"] = switch.SOURCE.encode()
    for path, content in files.items():
        if not (CHECKOUT / path).exists() or (CHECKOUT / path).read_bytes() != content:
            (CHECKOUT / path).parent.mkdir(parents=True, exist_ok=True)
            (CHECKOUT / path).write_bytes(content)
            if (ROOT / path).exists():
                shutil.copymode(ROOT / path, CHECKOUT / path)
    for stale in {file for part in ("Sources", "Tests") for file in (CHECKOUT / part).rglob("*.swift")} - {CHECKOUT / path for path in files}:
        stale.unlink()
    for shared in (".build-venv", ".build-programs"):
        if not (CHECKOUT / shared).exists():
            (CHECKOUT / shared).symlink_to(ROOT / shared)
    done = subprocess.run(["scripts/test", "build"], cwd=CHECKOUT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    if done.returncode != 0:
        errors = "\n".join(dict.fromkeys(line for line in done.stdout.splitlines() if ": error: " in line))
        raise SystemExit(f"{errors or done.stdout}\nThe copy does not build. If a slip is the cause, correct its pattern in {slips.__file__}.")


def listed_files() -> list[pathlib.Path]:
    names = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=ROOT, text=True)
    return [pathlib.Path(name) for name in names.split("\0") if (ROOT / name).is_file()]
