"""A WebSocket client for the JSON gateway."""

import base64
import hashlib
import os
import socket
import struct


class WebSocket:
    """The client side of RFC 6455, as far as the tests need it."""

    def __init__(self, port, path, protocol=None):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=8)
        key = base64.b64encode(os.urandom(16)).decode()
        extra = f"Sec-WebSocket-Protocol: {protocol}\r\n" if protocol else ""
        self.socket.sendall((f"GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
                             f"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {key}\r\n{extra}\r\n").encode())
        self.buffer = b""
        while b"\r\n\r\n" not in self.buffer:
            self.fill()
        self.head, self.buffer = self.buffer.split(b"\r\n\r\n", 1)
        assert self.head.startswith(b"HTTP/1.1 101 "), self.head
        accept = base64.b64encode(hashlib.sha1((key + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11").encode()).digest())
        assert b"Sec-WebSocket-Accept: " + accept in self.head

    def fill(self):
        piece = self.socket.recv(65536)
        assert piece, "the connection has ended"
        self.buffer += piece

    def send(self, text, opcode=1):
        data = text.encode()
        assert len(data) < 126
        mask = os.urandom(4)
        self.socket.sendall(bytes([0x80 | opcode, 0x80 | len(data)]) + mask
                            + bytes(byte ^ mask[index % 4] for index, byte in enumerate(data)))

    def receive(self):
        while len(self.buffer) < 2:
            self.fill()
        opcode, count, at = self.buffer[0] & 15, self.buffer[1], 2
        if count == 126:
            while len(self.buffer) < 4:
                self.fill()
            count, at = struct.unpack(">H", self.buffer[2:4])[0], 4
        while len(self.buffer) < at + count:
            self.fill()
        data, self.buffer = self.buffer[at:at + count], self.buffer[at + count:]
        return opcode, data
