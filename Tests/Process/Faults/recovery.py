"""What must work again by itself once the faults have passed, beyond the calls that the history has."""

import contextlib
import ctypes
import http.client
import json
import socket
import struct

from kit import http2, poll, protos
from kit.backups import wait_for_entry

# The key of a run's last write, and of no other.
LAST_KEY = b"tombstone"
PATIENCE = 60
# From asm-generic/socket.h and linux/bpf_common.h.
SO_ATTACH_FILTER, SO_DETACH_FILTER, BPF_RETURN = 26, 27, 6


class QuietWatch:
    """Watches the last write. Like a gRPC client with the default settings, it sends no keepalives."""

    def __init__(self, member):
        self.member, self.connection = member, http2.Connection(member.endpoint)
        guard = member.cluster.guard
        token = http2.literal(b"token", poll(lambda: guard.token(member.endpoint, "root"), PATIENCE).encode()) if guard else b""
        request = protos.load().rpc.WatchRequest(create_request={"key": LAST_KEY}).SerializeToString()
        self.connection.socket.settimeout(PATIENCE)
        self.connection.socket.sendall(http2.frame(http2.HEADERS, http2.END_HEADERS, 1, http2.head(b"/etcdserverpb.Watch/Watch") + token)
                                       + http2.frame(http2.DATA, 0, 1, http2.prefixed(request)))
        self.responses = self._receive()
        first = next(self.responses)
        assert first.created and not first.canceled, first

    def _receive(self):
        received = bytearray()
        for kind, flags, payload in self.connection.frames():
            if kind == http2.RESET or (kind == http2.HEADERS and flags & http2.END_STREAM):
                return
            if kind == http2.DATA:
                received += payload
                yield from map(protos.load().rpc.WatchResponse.FromString, http2.take_messages(received))

    @contextlib.contextmanager
    def cut_off(self):
        """The kernel drops every packet for this client, even TCP's own."""
        program = ctypes.create_string_buffer(struct.pack("HBBI", BPF_RETURN, 0, 0, 0))
        self.connection.socket.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, ctypes.addressof(program)))
        yield
        self.connection.socket.setsockopt(socket.SOL_SOCKET, SO_DETACH_FILTER, 0)

    def is_silent(self):
        """Whether it gets neither the event nor an error. Some clients ignore `canceled`, so that is no error."""
        with contextlib.closing(self.connection):
            try:
                next((each for each in self.responses if each.events or each.compact_revision), None)
            except OSError as error:
                return isinstance(error, TimeoutError)
            return False


def backup_url(cluster):
    return f"file://{cluster.folder}/backup"


def audit_log(member):
    return member.log.with_suffix(".audit")


def exporters(cluster):
    """The first member runs without the way back, as by default."""
    return [member for member in cluster.members if member.name != "m1" and "--compatible-with=off" not in cluster.flags]


def job_flags(member):
    """Turns on the jobs that `stopped_jobs` checks."""
    export = ["--compatible-with=3.7", "--etcd-db-max-age=2s"] if member in exporters(member.cluster) else []
    return [f"--audit-log={audit_log(member)}", f"--backup-to={backup_url(member.cluster)}", *export]


def is_exported(member, index):
    # The record announces an append with a size of 0. It lists a new file before that is renamed into place, and the old
    # one until the next update.
    exports = json.loads((member.data / "member/store/etcd-db.json").read_text())
    return (any(each["bytes"] and each["index"] >= index for each in exports)
            and not (member.data / "member/snap/db.tmp.export").exists() and member.metric("apus_way_back_open"))


def stopped_jobs(ctx, index):
    """Yields a text for each job that does not go on. The last write has this index or a higher one."""
    for member in ctx.members:
        yield from silent_logs(ctx, member)
    for member in exporters(ctx.cluster):
        if not poll(lambda member=member: is_exported(member, index), PATIENCE, despite=(OSError, http.client.HTTPException)):
            yield f"the export of {member.name} lacks the last write: {member.log_text()[-1500:]}"
    try:
        wait_for_entry(index, backup_url(ctx.cluster), timeout=PATIENCE)
    except AssertionError as error:
        yield f"the backup lacks the last write: {error}"


def silent_logs(ctx, member):
    """Adding a role changes no key, and appears in the server log and in the audit log."""
    role = f"logged-by-{member.name}"

    def is_added():
        done = ctx.cluster.ctl("--command-timeout=20s", "role", "add", role, endpoints=[member.endpoint])
        return done.returncode == 0 or "already exists" in done.stderr

    poll(is_added, PATIENCE)
    for log in (member.log, audit_log(member)):
        if not poll(lambda log=log: role.encode() in log.read_bytes(), PATIENCE):
            yield f"{log.name} gets no more lines"
