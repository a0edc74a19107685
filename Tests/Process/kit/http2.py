"""A bare HTTP/2 client: many calls on one connection, as fast as Python can; broken frames; a client that does not read."""

import socket
import struct

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RESET, SETTINGS, PING, GOAWAY, WINDOW = 0, 1, 3, 4, 6, 7, 8
END_STREAM, END_HEADERS, ACK = 1, 4, 1


def frame(kind, flags, stream, payload=b""):
    return struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + struct.pack(">I", stream) + payload


def take_frames(buffer):
    """Removes each complete frame from a bytearray, and yields its kind, flags, stream and payload."""
    while len(buffer) >= (end := 9 + int.from_bytes(buffer[:3])):
        parts = *struct.unpack_from(">BBI", buffer, 3), bytes(buffer[9:end])
        del buffer[:end]
        yield parts


def acknowledgement(kind, flags, payload):
    """What a client must send in reply to a frame, which is mostly nothing."""
    return frame(kind, ACK, 0, payload if kind == PING else b"") if kind in (SETTINGS, PING) and not flags & ACK else b""


def prefixed(message):
    """A gRPC message with its length."""
    return struct.pack(">BI", 0, len(message)) + message


def take_messages(buffer):
    """Removes each complete gRPC message from a bytearray, and yields it."""
    while len(buffer) >= (end := 5 + int.from_bytes(buffer[1:5])):
        message = bytes(buffer[5:end])
        del buffer[:end]
        yield message


def literal(name, value):
    """A header that is not indexed."""
    # This is enough for 254 bytes (RFC 7541, 5.1).
    length = [len(value)] if len(value) < 127 else [127, len(value) - 127]
    return b"\0" + bytes([len(name)]) + name + bytes(length) + value


def post(path, authority):
    return b"\x83\x86" + literal(b":path", path) + literal(b":authority", authority)


def head(path):
    return post(path, b"x") + literal(b"content-type", b"application/grpc") + literal(b"te", b"trailers")


def hello(window=0):
    """The start of a connection; `window` more bytes may come on it."""
    settings = struct.pack(">HI", 4, 1 << 20)  # initial window of a stream
    start = PREFACE + frame(SETTINGS, 0, 0, settings)
    return start + frame(WINDOW, 0, 0, struct.pack(">I", window)) if window else start


def request(stream, path, message, fields=b""):
    return frame(HEADERS, END_HEADERS, stream, head(path) + fields) + frame(DATA, END_STREAM, stream, prefixed(message))


def json_request(stream, path, body):
    return frame(HEADERS, END_HEADERS, stream, post(path, b"localhost")) + frame(DATA, END_STREAM, stream, body)


class Connection:
    def __init__(self, endpoint):
        host, port = endpoint.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=20)
        self.socket.sendall(hello(1 << 30))
        self.stream, self.buffer = -1, bytearray()

    def frames(self):
        while True:
            for kind, flags, _, payload in take_frames(self.buffer):
                if reply := acknowledgement(kind, flags, payload):
                    self.socket.sendall(reply)
                elif kind == GOAWAY:
                    raise OSError("told to go away")
                yield kind, flags, payload
            got = self.socket.recv(1 << 18)
            if not got:
                raise OSError("closed")
            self.buffer += got

    def call_all(self, path, messages):
        """Sends all requests, at most a few hundred; returns once all are answered."""
        self.send_all(path, messages)
        self.await_answers(len(messages))

    def send_all(self, path, messages, form=request):
        out = b""
        for message in messages:
            self.stream += 2
            out += form(self.stream, path, message)
        self.socket.sendall(out)

    def await_answers(self, left):
        for kind, flags, _ in self.frames():
            left -= kind == RESET or (kind in (HEADERS, DATA) and flags & END_STREAM)
            if left == 0:
                return

    def close(self):
        self.socket.close()


class SlowCall:
    """Sends a request, and waits for the length of its answer. No more than the first window, 64 KiB, can follow."""

    def __init__(self, endpoint, path, message):
        host, port = endpoint.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=20)
        self.input = self.socket.makefile("rb")
        self.socket.sendall(PREFACE + frame(SETTINGS, 0, 0) + request(1, path, message))
        self.data = bytearray()
        while len(self.data) < 5:
            assert self.read_frame(), "the call has ended without an answer"
        self.announced = int.from_bytes(self.data[1:5], "big")

    def read_frame(self):
        """False after the last one."""
        size, kind, flags, _ = struct.unpack(">3sBBI", self.input.read(9))
        payload = self.input.read(int.from_bytes(size, "big"))
        if kind == DATA:
            self.data += payload
        return not (kind == RESET or (kind == HEADERS and flags & END_STREAM))

    def answer(self):
        self.socket.sendall(b"".join(frame(WINDOW, 0, stream, struct.pack(">I", 1 << 30)) for stream in (0, 1)))
        while self.read_frame():
            pass
        return bytes(self.data[5:])

    def close(self):
        self.input.close()
        self.socket.close()
