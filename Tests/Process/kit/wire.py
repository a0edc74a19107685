"""Reads protobuf messages without their schema."""

from collections.abc import Iterator
from typing import Any


def varint(data: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while True:
        byte = data[at]
        at += 1
        value |= (byte & 127) << shift
        shift += 7
        if byte < 128:
            return value, at


def fields(data: bytes) -> Iterator[tuple[int, Any]]:
    """Each field's number, with an integer or with bytes."""
    at = 0
    while at < len(data):
        tag, at = varint(data, at)
        if tag & 7 not in (0, 2):
            raise ValueError(f"wire type {tag & 7}")
        value, at = varint(data, at)
        if tag & 7 == 0:
            yield tag >> 3, value
        else:
            yield tag >> 3, bytes(data[at:at + value])
            at += value
