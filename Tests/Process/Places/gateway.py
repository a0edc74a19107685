"""A channel for the generated stubs that speaks JSON over HTTP/1.1, with a connection for each request."""

import asyncio
import contextlib
import json

from google.protobuf import json_format

from .channel import CallError

ROUTES = {"Range": "kv/range", "Put": "kv/put", "Watch": "watch", "LeaseGrant": "lease/grant", "LeaseKeepAlive": "lease/keepalive"}


async def bodies(reader):
    """Yields a response's body in parts."""
    head = (await reader.readuntil(b"\r\n\r\n")).lower()
    if not head.startswith(b"http/1.1 200"):
        raise CallError(head.splitlines()[0].decode())
    if b"transfer-encoding: chunked" not in head:
        yield await reader.read()
        return
    while size := int(await reader.readuntil(b"\r\n"), 16):
        yield (await reader.readexactly(size + 2))[:-2]


class Exchange:
    """Each message of a stream is a request of its own, as in etcd's clients for Lua and PHP."""

    def __init__(self, port, path, parse):
        self.port, self.route, self.parse = port, ROUTES[path.rpartition("/")[2]], parse
        self.writer = None

    def write(self, request):
        self.cancel()
        self.lines = self.post(json_format.MessageToJson(request, preserving_proto_field_name=True, indent=None).encode())

    async def post(self, body):
        while not self.writer:
            try:
                reader, self.writer = await asyncio.open_connection("127.0.0.1", self.port)
            except OSError:
                await asyncio.sleep(0.1)
        self.writer.write(b"POST /v3/%s HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s"
                          % (self.route.encode(), len(body), body))
        line = bytearray()
        async for part in bodies(reader):
            *ends, rest = part.split(b"\n")
            for end in ends:
                yield line + end
                line.clear()
            line += rest
        yield line

    async def read(self):
        try:
            message = json.loads(await anext(self.lines))
        except (OSError, EOFError, ValueError):
            raise CallError("the response was cut short") from None
        if "error" in message:
            raise CallError(str(message["error"]))
        return json_format.ParseDict(message.get("result", message), self.parse(b""), ignore_unknown_fields=True)

    def cancel(self):
        if self.writer:
            self.writer.close()
        self.writer = None


class GatewayChannel:
    def __init__(self, port):
        self.port = port

    def unary_unary(self, path, response_deserializer, **_):
        async def call(request, timeout):
            exchange = Exchange(self.port, path, response_deserializer)
            exchange.write(request)
            try:
                async with asyncio.timeout(timeout), contextlib.aclosing(exchange.lines):
                    return await exchange.read()
            except TimeoutError:
                raise CallError("context deadline exceeded") from None
            finally:
                exchange.cancel()

        return call

    def stream_stream(self, path, response_deserializer, **_):
        async def open_stream():
            return Exchange(self.port, path, response_deserializer)

        return open_stream

    unary_stream = stream_stream
