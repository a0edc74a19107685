"""Delays the syncs of a process through seccomp_unotify(2). That also works for etcd, which bypasses the C library."""

import contextlib
import ctypes
import fcntl
import os
import platform
import select
import struct
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

# The numbers of seccomp, fsync and fdatasync.
SYSTEM_CALLS = {"x86_64": (317, 74, 75), "aarch64": (277, 82, 83)}
# From linux/prctl.h, linux/bpf_common.h and linux/seccomp.h.
PR_SET_NO_NEW_PRIVS, SET_MODE_FILTER, NEW_LISTENER, WAIT_KILLABLE_RECV = 38, 1, 8, 32
LOAD_WORD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
RET_USER_NOTIF, RET_ALLOW = 0x7FC00000, 0x7FFF0000
NOTIF_RECV, NOTIF_SEND, NOTIF_BYTES, FLAG_CONTINUE = 0xC0502100, 0xC0182101, 80, 1


class SlowSyncs:
    """Each sync of the processes that `start` creates first waits for as many seconds as `delay` returns."""

    def __init__(self, start: Callable[[], object], delay: Callable[[], float] = lambda: 0) -> None:
        self.delay = delay
        # A filter applies to one thread and its children, and cannot be removed.
        with ThreadPoolExecutor(1) as thread:
            self.listener = thread.submit(filter_this_thread).result()
            threading.Thread(target=self.supervise, daemon=True).start()
            thread.submit(start).result()

    def supervise(self) -> None:
        poll = select.poll()
        poll.register(self.listener, select.POLLIN)
        while not poll.poll()[0][1] & select.POLLHUP:
            # The caller may have been killed meanwhile.
            with contextlib.suppress(FileNotFoundError):
                call = fcntl.ioctl(self.listener, NOTIF_RECV, bytes(NOTIF_BYTES))[:8]
                threading.Timer(self.delay(), self.resume, [call]).start()

    def resume(self, call: bytes) -> None:
        with contextlib.suppress(FileNotFoundError):
            fcntl.ioctl(self.listener, NOTIF_SEND, call + struct.pack("qiI", 0, 0, FLAG_CONTINUE))


def filter_this_thread() -> int:
    """Returns the descriptor on which the kernel announces its syncs."""
    seccomp, *syncs = SYSTEM_CALLS[platform.machine()]
    instruction = struct.Struct("HBBI")
    program = instruction.pack(LOAD_WORD, 0, 0, 0)
    for number in syncs:
        program += instruction.pack(JUMP_IF_EQUAL, 0, 1, number) + instruction.pack(RETURN, 0, 0, RET_USER_NOTIF)
    program += instruction.pack(RETURN, 0, 0, RET_ALLOW)
    memory = ctypes.create_string_buffer(program)
    libc = ctypes.CDLL(None, use_errno=True)
    libc.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    header = struct.pack("HP", len(program) // instruction.size, ctypes.addressof(memory))
    listener = libc.syscall(seccomp, SET_MODE_FILTER, NEW_LISTENER | WAIT_KILLABLE_RECV, header)
    if listener < 0:
        raise OSError(f"cannot delay syncs, which needs Linux 5.19: {os.strerror(ctypes.get_errno())}")
    return listener
