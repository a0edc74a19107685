"""A client that knows which values a member may return."""

import base64
import http.client
import json
import random

from kit import client

PATIENCE = 40


class Refused(Exception):
    """The member has answered with an error, or has closed or refused the connection."""


def call(member, route, **request):
    body = json.dumps(request, default=lambda data: base64.b64encode(data).decode())
    try:
        status, text, _ = client.get(member.client_port, f"/v3/{route}", "POST", body=body, timeout=PATIENCE)
    except TimeoutError:
        raise AssertionError(f"{member.name} hangs in {route}") from None
    except (OSError, http.client.HTTPException) as error:
        raise Refused(f"{route}: {error!r}") from None
    if status != 200:
        raise Refused(f"{route}: {text}")
    return json.loads(text)


def answers(member):
    try:
        return bool(client.get(member.client_port, "/version", timeout=1))
    except (OSError, http.client.HTTPException):
        return False


class Keys:
    def __init__(self):
        # None stands for an absent key. A refused write may take effect at any later time.
        self.acknowledged, self.refused, self.writes = {}, set(), 0

    def put(self, member, key, size):
        """Returns the revision."""
        self.writes += 1
        value = random.Random(self.writes).randbytes(size)
        self.acknowledged.setdefault(key, None)
        try:
            response = call(member, "kv/put", key=key, value=value)
        except Refused:
            self.refused.add((key, value))
            raise
        self.acknowledged[key] = value
        return response["header"]["revision"]

    def check(self, member):
        pairs = call(member, "kv/range", key=b"\0", range_end=b"\0").get("kvs", [])
        found = {base64.b64decode(pair["key"]): base64.b64decode(pair.get("value", "")) for pair in pairs}
        wrong = [key for key in found | self.acknowledged
                 if found.get(key) != self.acknowledged.get(key) and (key, found.get(key)) not in self.refused]
        assert not wrong, f"{member.kind} has lost or changed {len(wrong)} of {len(self.acknowledged)} keys, such as {wrong[0]}"
