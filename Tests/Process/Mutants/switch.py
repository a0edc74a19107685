"""Tells the programs under test which slip happens, and learns which ones they have reached.

Both go through a file that each process maps. Tests start members with an environment of their own, so the file is named
by a resource limit instead, which children inherit. Linux has not enforced RLIMIT_LOCKS since 2.4 (getrlimit(2))."""

import os
import pathlib
import resource
import struct

FOLDER = pathlib.Path(os.environ.get("APUS_SLIPS", pathlib.Path(__file__).resolve().parents[3] / ".build-mutants"))
RLIMIT_LOCKS, SIZE, HEADER, NONE = 10, 1 << 16, 4, -1

SOURCE = f"""import Glibc

private nonisolated(unsafe) let switches: UnsafeMutableRawPointer = {{
  var limit = rlimit()
  getrlimit({RLIMIT_LOCKS}, &limit)
  let file = open("{FOLDER}/switches/\\(limit.rlim_cur)", O_RDWR)
  guard file >= 0 else {{ return memset(malloc({SIZE}), 255, {SIZE}) }}
  defer {{ close(file) }}
  return mmap(nil, {SIZE}, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0)
}}()

@usableFromInline func slip(_ number: Int32) -> Bool {{
  switches.storeBytes(of: 1, toByteOffset: {HEADER} + Int(number), as: UInt8.self)
  return isOn(slip: number)
}}

@usableFromInline func isOn(slip number: Int32) -> Bool {{ switches.load(as: Int32.self) == number }}
"""


class Switch:
    """The switch of this process and its children."""

    def __init__(self, number: int = NONE) -> None:
        self.path = FOLDER / "switches" / str(os.getpid())
        self.path.parent.mkdir(exist_ok=True)
        self.path.touch()
        resource.setrlimit(RLIMIT_LOCKS, (os.getpid(), resource.RLIM_INFINITY))
        self.set(number)

    def set(self, number: int) -> None:
        """Also forgets what was reached. It writes in place, because a member may outlive a test."""
        with self.path.open("r+b") as file:
            file.write(struct.pack("i", number).ljust(SIZE, b"\0"))

    def reached(self) -> list[int]:
        return [number for number, mark in enumerate(self.path.read_bytes()[HEADER:]) if mark]
