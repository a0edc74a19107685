"""Three real members under callgrind that take turns on a simulated clock (see kit/shims/lockstep.c), and their clients."""

import collections
import contextlib
import re
import shutil
import socket
import ssl
import struct
import subprocess
import time

from kit import BUILD, PROGRAMS, UNPACKED, Cluster, http2, protos, shims, until
from kit.certificates import Authority, peer_flags

RUN, ADVANCE, SERIALIZE, INSTRUMENT, ZERO, DUMP = range(6)
# Only a hang takes this long, even at idle priority on a busy machine.
PATIENCE = 1800
WINDOW, FRAME = 1 << 30, 1 << 14
# callgrind counts `rep movsb` once for each byte, so a copy that depends on the kernel's socket buffers would move a row by 9 %.
# With this, memcpy uses vector instructions for any length (glibc manual, "Hardware Capability Tunables").
VECTOR_COPIES = f"glibc.cpu.x86_rep_movsb_threshold={1 << 30}"
CALLGRIND = [shutil.which("valgrind"), "--tool=callgrind", "--vgdb=no", "--compress-strings=no", "--demangle=no"]
# System calls are counted by glibc's functions, because callgrind's own count cannot leave out those of lockstep.c.
COUNTED_CALLS = {
    "allocations": "malloc|calloc|realloc|posix_memalign",
    # A retain and its release are atomic operations, which take few instructions but much time.
    "retains": "swift_retain(_n)?",
    "system calls": "getppid|p?readv?|pwritev?|writev|eventfd_write|(recv|send)(from|to|msg)?|poll|epoll_ctl|[gs]etsockopt|ioctl|fcntl|"
                    "f(data)?sync|fallocate|ftruncate|lseek|open(at)?|close|access|fstatat|f?statfs|getrusage|getpid|getrandom|madvise",
    "peer messages": "count_peer_message",
}
CALL = re.compile(r"^cfn=(.*)\ncalls=(\d+).*\n\S+ (\d+).*", re.MULTILINE)
OWN_COST = re.compile(r"^[-+*\d]+ (\d+)", re.MULTILINE)


class LockstepCluster(Cluster):
    """After the start, the first member leads."""

    def __init__(self, tls):
        scheme = "https" if tls else "http"
        super().__init__(client_scheme=scheme, peer_scheme=scheme)
        self.controls, self.clients, self.dumps, self.context = [], [], 0, None
        # A workload waits for a commit of the store, and waiting is slow under callgrind.
        self.flags += ["--backend-batch-interval=500ms"]
        if tls:
            authority = Authority(self.folder / "certificates")
            self.context = ssl.create_default_context(cafile=authority.root)
            self.context.load_cert_chain(*authority.sign("server"))
            self.context.set_alpn_protocols(["h2"])
            self.flags += [*authority.server_flags("server"), "--trusted-ca-file", authority.root, "--client-cert-auth",
                           *peer_flags(authority)]

    def start(self):
        library = shims.build("lockstep", self.folder, "-O1", "-I", UNPACKED.parent / "debian/valgrind/usr/include")
        # valgrind would take longer to read the debug information than to run all workloads.
        PROGRAMS["apus"] = self.folder / "apus"
        subprocess.run(["objcopy", "--strip-debug", BUILD / "apus", PROGRAMS["apus"]], check=True)
        self.prefix = [*CALLGRIND, "--instr-atstart=no", f"--callgrind-out-file={self.folder}/profile.%p"]
        with contextlib.ExitStack() as stack:
            listeners = [stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)) for _ in self.members]
            for member, listener in zip(self.members, listeners):
                listener.bind(f"{member.data}.socket")
                listener.listen()
                listener.setblocking(False)
                member.environment |= {"LD_PRELOAD": str(library), "LOCKSTEP_SOCKET": listener.getsockname(),
                                       "LOCKSTEP_PEER_PORT": str(member.peer_port), "SWIFT_DETERMINISTIC_HASHING": "1", "ETCD_IO_THREADS": "1"}
                member.environment["GLIBC_TUNABLES"] += f":{VECTOR_COPIES}"
                member.start()
            self.controls = list(map(accept, self.members, listeners))

        def is_ready():
            self.advance(20)
            return all("ready to serve client requests" in member.log_text() for member in self.members)

        until(is_ready, PATIENCE, "cluster", interval=0.02)
        self.tell_all(SERIALIZE)
        self.rest(30)
        statuses = [protos.load().rpc.StatusResponse.FromString(Client(self, member).call("Maintenance/Status", b""))
                    for member in self.members]
        leader = [status.header.member_id for status in statuses].index(statuses[0].leader)
        for each in (self.members, self.controls):
            each.insert(0, each.pop(leader))
        self.tell_all(INSTRUMENT)
        return self

    def tell(self, index, command, argument=0):
        """Returns whether the member has found work."""
        self.controls[index].send(bytes([command, argument]))
        reply = self.controls[index].recv(1)
        assert reply, f"a member has ended:\n{self.members[index].log_text()[-3000:]}"
        return reply[0]

    def tell_all(self, command, argument=0):
        for index in (2, 1, 0):
            self.tell(index, command, argument)

    def settle(self, done=lambda: True):
        """Runs all members and clients until none has work. The leader gets each follower's messages separately."""
        deadline = time.monotonic() + PATIENCE
        while (sum(self.tell(index, RUN) for index in (0, 1, 0, 2)) + sum(client.read() for client in self.clients)
               or not done()):
            assert time.monotonic() < deadline, "a response is missing"

    def advance(self, milliseconds):
        self.tell_all(ADVANCE, milliseconds)
        self.settle()

    def rest(self, ticks):
        for _ in range(ticks):
            self.advance(100)

    def disconnect(self):
        while self.clients:
            self.clients.pop().socket.close()

    def profile(self, work):
        """Returns each member's callgrind profile of the work."""
        self.tell_all(ZERO)
        work()
        self.tell_all(DUMP)
        self.dumps += 1
        return [(self.folder / f"profile.{member.process.pid}.{self.dumps}").read_text() for member in self.members]


def accept(member, listener):
    def connection():
        assert member.process.poll() is None, member.log_text()
        return listener.accept()[0]

    control = until(connection, PATIENCE, despite=BlockingIOError)
    control.settimeout(PATIENCE)
    control.recv(1)
    return control


def counts(profile):
    """Reads callgrind's format (cl-format.html in valgrind's manual)."""
    calls, instructions = collections.Counter(), sum(map(int, OWN_COST.findall(CALL.sub("", profile))))
    for callee, count, cost in CALL.findall(profile):
        calls[callee] += int(count)
        instructions -= int(cost) if callee.startswith("uncounted_") else 0
    return {"instructions": instructions} | {
        kind: sum(count for name, count in calls.items() if re.fullmatch(f"(?:{pattern})(?:64)?(?:@.*)?", name))
        for kind, pattern in COUNTED_CALLS.items()}


class Client:
    """A gRPC connection for one method. It never blocks, because members run only between its steps."""

    def __init__(self, cluster, member, token=None):
        self.token = token
        self.cluster, self.stream, self.input, self.bodies, self.responses = cluster, -1, bytearray(), {}, []
        self.socket = socket.socket()
        # The kernel would otherwise size the window by timing, and with it the member's writes.
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 17)
        self.socket.connect(("127.0.0.1", member.client_port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.setblocking(False)
        if cluster.context:
            self.socket = cluster.context.wrap_socket(self.socket, server_hostname="localhost", do_handshake_on_connect=False)
            until(lambda: cluster.settle() or self.socket.do_handshake() or True, PATIENCE, despite=ssl.SSLWantReadError)
        self.socket.sendall(http2.hello(WINDOW) + http2.frame(http2.SETTINGS, 0, 0, struct.pack(">HI", 4, WINDOW)))
        cluster.clients.append(self)
        cluster.settle()

    def headers(self, method):
        """Opens a stream. Like gRPC's clients, it sends the fields once, and then refers to HPACK's dynamic table."""
        self.stream += 2
        fields = {":path": f"/{method}" if "." in method else f"/etcdserverpb.{method}", ":authority": "localhost", "content-type": "application/grpc", "te": "trailers"}
        block = b"\xc1\xc0\xbf\xbe" if self.stream > 1 else b"".join(
            b"\x40" + http2.literal(name.encode(), value.encode())[1:] for name, value in fields.items())
        token = http2.literal(b"token", self.token) if self.token else b""
        return http2.frame(http2.HEADERS, http2.END_HEADERS, self.stream, b"\x83\x86" + block + token)

    def data(self, message, flags):
        body = http2.prefixed(message)
        return b"".join(http2.frame(http2.DATA, flags if at + FRAME >= len(body) else 0, self.stream, body[at:at + FRAME])
                        for at in range(0, len(body), FRAME))

    def send_calls(self, method, messages):
        self.socket.sendall(b"".join(self.headers(method) + self.data(message, http2.END_STREAM) for message in messages))

    def send_on_stream(self, method, messages):
        opening = self.headers(method) if self.stream < 0 else b""
        self.socket.sendall(opening + b"".join(self.data(message, 0) for message in messages))

    def call(self, method, message):
        self.send_calls(method, [message])
        return self.take(1)[0]

    def take(self, count):
        """Runs the cluster until this many responses have arrived."""
        if len(self.responses) < count:
            self.cluster.settle(lambda: len(self.responses) >= count)
        taken, self.responses = self.responses, []
        return taken

    def read(self):
        """Returns whether anything has arrived."""
        try:
            received = self.socket.recv(1 << 18)
        except (BlockingIOError, ssl.SSLWantReadError):
            return False
        assert received, "the member has closed the connection"
        self.input += received
        for each in http2.take_frames(self.input):
            self.handle(*each)
        return True

    def handle(self, kind, flags, stream, payload):
        if kind == http2.DATA:
            body = self.bodies.setdefault(stream, bytearray())
            body += payload
            self.responses += http2.take_messages(body)
        elif reply := http2.acknowledgement(kind, flags, payload):
            self.socket.sendall(reply)
        elif kind == http2.RESET or (kind == http2.HEADERS and flags & http2.END_STREAM):
            assert stream in self.bodies, f"a call has failed: {payload}"
