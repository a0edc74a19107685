"""The LMDB file of a stopped member, read and written as docs/formats/store.md describes it."""

import contextlib
import struct

import lmdb

TABLES = [b"alarm", b"auth", b"authRoles", b"authUsers", b"cluster", b"key", b"lease", b"members",
          b"members_removed", b"meta"]


def crc32c(crc, data):
    crc ^= 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def sealed(key, record, value_start):
    """A record of the key table with its checksums. Its value must be its last field."""
    seed = crc32c(TABLES.index(b"key") + 1, key)
    return record + struct.pack("<II", crc32c(seed, record[:value_start]), crc32c(seed, record))


@contextlib.contextmanager
def writing(member):
    with (lmdb.open(str(member.store_tree), subdir=False, max_dbs=16, lock=False, map_size=1 << 30) as environment,
          environment.begin(write=True) as transaction):
        yield environment, transaction


@contextlib.contextmanager
def key_table(member):
    with writing(member) as (environment, transaction):
        yield transaction, environment.open_db(b"key", transaction, create=False)


def has_checksums(member):
    with writing(member) as (_, transaction):
        return transaction.get(b"summary") is not None


def remove_checksums(member):
    """Makes it a store of format 2."""
    with writing(member) as (environment, transaction):
        for name in TABLES:
            table = environment.open_db(name, transaction, create=False)
            for key, value in list(transaction.cursor(table)):
                transaction.put(key, value[:-8 if name == b"key" else -4], db=table)
        transaction.delete(b"summary")


def flip(member, text, distance=0):
    """Flips a bit wherever the store's files have this text, or `distance` bytes further on, in place."""
    count = 0
    for path in [member.store_tree, *member.store_tree.parent.glob("values-*.packed")]:
        content = path.read_bytes()
        with open(path, "r+b") as file:
            at = -1
            while (at := content.find(text.encode(), at + 1)) >= 0:
                file.seek(at + distance)
                file.write(bytes([content[at + distance] ^ 1]))
                count += 1
    assert count, f"the store does not have {text}"


def flip_beyond_mending(member, value):
    """Damages a short value without a lease, and also the checksum by which a copy would be recognized."""
    flip(member, value, len(value) + 4)
    flip(member, value)


def remove_with_summary(member, name):
    """Empties a table other than that of the keys, so that no local check notices."""
    with writing(member) as (environment, transaction):
        transaction.drop(environment.open_db(name, transaction, create=False), delete=False)
        summary, at = bytearray(transaction.get(b"summary")[:-4]), 4 + 16 * TABLES.index(name)
        summary[at:at + 16] = bytes(16)
        transaction.put(b"summary", bytes(summary) + struct.pack("<I", crc32c(0, summary)))


def damage(member, what=b"precious", becomes=b"pretious"):
    """Changes a value in a stopped member's store, checksums included: only its peers can tell."""
    with key_table(member) as (transaction, table):
        for key, value in list(transaction.cursor(table)):
            if what in value:
                start = value.index(what)
                record = value[:-8].replace(what, becomes)
                transaction.put(key, sealed(key, record, value_start=start), db=table)
                return
    raise AssertionError("there is no such value")
