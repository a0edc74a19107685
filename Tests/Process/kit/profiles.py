"""Fetches and decodes the profiles under /debug/pprof. The field numbers are those of proto/profile.proto in google/pprof."""

import contextlib
import gzip
import http.client
from collections import Counter

from . import wire
from .member import Member


class Refused(Exception):
    pass


def repeated(message: bytes, number: int) -> list:
    return [value for field, value in wire.fields(message) if field == number]


def messages(message: bytes, number: int) -> list[dict]:
    return [dict(wire.fields(each)) for each in repeated(message, number)]


class Profile:
    """Sums the last measure by innermost function (`flat`), by any function of the stack, and by thread."""

    def __init__(self, compressed: bytes) -> None:
        data = gzip.decompress(compressed)
        strings = [each.decode() for each in repeated(data, 6)]
        assert strings[0] == ""
        functions = {each[1]: strings[each[2]] for each in messages(data, 5)}
        locations = {each[1]: functions[repeated(each[4], 1)[0]] for each in messages(data, 4)}
        self.measures = [f"{strings[each[1]]}/{strings[each[2]]}" for each in messages(data, 1)]
        self.flat: Counter[str] = Counter()
        self.cumulative: Counter[str] = Counter()
        self.threads: Counter[str] = Counter()
        for sample in repeated(data, 2):
            stack, values = [locations[each] for each in repeated(sample, 1)], repeated(sample, 2)
            assert len(values) == len(self.measures)
            self.flat[stack[0]] += values[-1]
            self.cumulative.update(dict.fromkeys(stack, values[-1]))
            self.threads.update({strings[label[2]]: values[-1] for label in messages(sample, 3)})

    def has_callers_in(self, module: str) -> bool:
        return any(name.startswith(f"{module}.") for name in self.cumulative - self.flat)


def request(member: Member, page: str) -> contextlib.closing[http.client.HTTPConnection]:
    connection = http.client.HTTPConnection("127.0.0.1", member.client_port, timeout=120)
    connection.request("GET", f"/debug/pprof/{page}")
    return contextlib.closing(connection)


def fetch(member: Member, page: str = "profile?seconds=1") -> Profile:
    with request(member, page) as connection:
        response = connection.getresponse()
        if response.status != 200:
            raise Refused(f"{response.status} {response.read().decode()}")
        return Profile(response.read())
