"""A gRPC channel for the generated stubs, with a fixed HTTP/2 window. It runs on the event loop alone.
With grpc.aio, the clients took more CPU time than the servers, and a burst delayed the other clients by seconds."""

import asyncio
import ctypes
import struct
from urllib.parse import unquote

from kit.http2 import (
    ACK,
    DATA,
    END_HEADERS,
    END_STREAM,
    GOAWAY,
    HEADERS,
    PREFACE,
    RESET,
    SETTINGS,
    WINDOW,
    acknowledgement,
    frame,
    head,
    literal,
    prefixed,
    take_frames,
    take_messages,
)

# From RFC 9113.
MAX_STREAMS, INITIAL_WINDOW, CANCEL, DEFAULT_WINDOW, FRAME_SIZE = 3, 4, 8, 65535, 16384
NGHTTP2 = ctypes.CDLL("libnghttp2.so.14")


class CallError(Exception):
    pass


class HeaderDecoder:
    """HPACK, through nghttp2_hd_inflate_hd2(3)."""

    FINAL, EMIT = 1, 2

    def __init__(self):
        self.state = ctypes.c_void_p()
        NGHTTP2.nghttp2_hd_inflate_new(ctypes.byref(self.state))

    def decode(self, block):
        # An nghttp2_nv holds the addresses of a name and a value, their lengths, and flags.
        headers, field, flags = {}, (ctypes.c_size_t * 5)(), ctypes.c_int()
        while not flags.value & self.FINAL:
            used = NGHTTP2.nghttp2_hd_inflate_hd2(self.state, field, ctypes.byref(flags), block, ctypes.c_size_t(len(block)), 1)
            assert used >= 0, "invalid HPACK"
            block = block[used:]
            if flags.value & self.EMIT:
                headers[ctypes.string_at(field[0], field[2])] = ctypes.string_at(field[1], field[3])
        NGHTTP2.nghttp2_hd_inflate_end_headers(self.state)
        return headers


class Stream:
    def __init__(self, connection, number, parse):
        self.connection, self.number, self.parse = connection, number, parse
        self.input, self.output, self.responses = bytearray(), bytearray(), asyncio.Queue()
        # What it may send beyond the initial window, and what it has received since its last window update.
        self.credit = self.received = 0

    def write(self, request, is_last=False):
        self.output += prefixed(request.SerializeToString())
        self.is_last = is_last
        if self.number in self.connection.streams:
            self.connection.sending[self.number] = self
            self.connection.flush()

    async def read(self):
        if isinstance(response := await self.responses.get(), CallError):
            raise response
        return response

    def receive(self, data):
        self.input += data
        for message in take_messages(self.input):
            self.responses.put_nowait(self.parse(message))
        self.received += len(data)
        if self.received >= self.connection.window // 4:
            self.connection.output += frame(WINDOW, 0, self.number, self.received.to_bytes(4))
            self.received = 0

    def end(self, reason):
        self.responses.put_nowait(CallError(reason))
        self.connection.sending.pop(self.number, None)
        del self.connection.streams[self.number]
        self.connection.slots.release()

    def cancel(self):
        if self.number in self.connection.streams:
            self.end("cancelled")
            self.connection.output += frame(RESET, 0, self.number, CANCEL.to_bytes(4))
            self.connection.flush()


class Connection(asyncio.Protocol):
    def __init__(self, window):
        self.window, self.credit, self.settings = window, DEFAULT_WINDOW, {INITIAL_WINDOW: DEFAULT_WINDOW}
        self.streams, self.sending, self.last_stream = {}, {}, -1
        self.input, self.output, self.decoder = bytearray(), bytearray(), HeaderDecoder()
        self.is_usable, self.has_answered = True, asyncio.Event()

    def connection_made(self, transport):
        self.transport = transport
        transport.write(PREFACE + frame(SETTINGS, 0, 0, struct.pack(">HI", INITIAL_WINDOW, self.window))
                        + frame(WINDOW, 0, 0, (1 << 30).to_bytes(4)))

    def connection_lost(self, _):
        self.is_usable = False
        self.has_answered.set()
        for stream in list(self.streams.values()):
            stream.end("the connection was closed")

    def data_received(self, data):
        self.input += data
        for each in take_frames(self.input):
            self.receive(*each)
        self.flush()

    def receive(self, kind, flags, number, payload):
        self.output += acknowledgement(kind, flags, payload)
        stream = self.streams.get(number)
        if kind == DATA and stream:
            stream.receive(payload)
            if flags & END_STREAM:
                stream.end("a proxy has answered")
        elif kind == HEADERS:
            headers = self.decoder.decode(payload)
            if stream and flags & END_STREAM:
                stream.end(unquote(headers.get(b"grpc-message") or "the stream has ended"))
        elif kind == RESET and stream:
            stream.end("the stream was reset")
        elif kind == WINDOW and (stream or not number):
            (stream or self).credit += int.from_bytes(payload)
        elif kind == GOAWAY:
            self.is_usable = False
        elif kind == SETTINGS and not flags & ACK:
            self.settings.update(struct.iter_unpack(">HI", payload))
            if not self.has_answered.is_set():
                self.slots = asyncio.Semaphore(self.settings.get(MAX_STREAMS, 1 << 31))
                self.has_answered.set()

    def flush(self):
        """Sends as much of the requests as the server's windows allow."""
        for stream in list(self.sending.values()) if self.credit else ():
            while (size := min(len(stream.output), FRAME_SIZE, self.credit, stream.credit + self.settings[INITIAL_WINDOW])) > 0:
                flags = END_STREAM if stream.is_last and size == len(stream.output) else 0
                self.output += frame(DATA, flags, stream.number, stream.output[:size])
                del stream.output[:size]
                self.credit -= size
                stream.credit -= size
            if not stream.output:
                del self.sending[stream.number]
            if not self.credit:
                break
        if not self.transport.is_closing():
            self.transport.write(bytes(self.output))
        self.output.clear()


class Channel:
    """Like etcd's client, it waits for a connection but does not repeat a call."""

    def __init__(self, port, window):
        self.port, self.window = port, window
        self.connection, self.connecting = None, asyncio.Lock()

    async def connect(self):
        async with self.connecting:
            while True:
                if self.connection:
                    await self.connection.has_answered.wait()
                    if self.connection.is_usable:
                        return self.connection
                    await asyncio.sleep(0.1)
                try:
                    _, self.connection = await asyncio.get_running_loop().create_connection(
                        lambda: Connection(self.window), "127.0.0.1", self.port)
                except OSError:
                    await asyncio.sleep(0.1)

    async def open(self, path, parse, headers=b""):
        connection = await self.connect()
        await connection.slots.acquire()
        number = connection.last_stream = connection.last_stream + 2
        connection.streams[number] = Stream(connection, number, parse)
        connection.output += frame(HEADERS, END_HEADERS, number, head(path.encode()) + headers)
        return connection.streams[number]

    def unary_unary(self, path, response_deserializer, **_):
        async def call(request, timeout):
            stream, deadline = None, literal(b"grpc-timeout", b"%dm" % max(1, timeout * 1000))
            try:
                async with asyncio.timeout(timeout):
                    stream = await self.open(path, response_deserializer, deadline)
                    stream.write(request, is_last=True)
                    return await stream.read()
            except TimeoutError:
                if stream:
                    stream.cancel()
                raise CallError("context deadline exceeded") from None

        return call

    def stream_stream(self, path, response_deserializer, **_):
        return lambda: self.open(path, response_deserializer)

    unary_stream = stream_stream
