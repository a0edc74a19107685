"""No value of a field of an RPC ends a member. The methods come from the member's table, and the fields from the
descriptors."""

import contextlib
import http.client
import json
import re

import grpc
import pytest
from google.protobuf import descriptor_pool, duration_pb2, json_format, message_factory, wrappers_pb2
from kit import Cluster, open_channel
from kit.boundaries import ADDRESSES, INT64_MAX, INTEGERS, QUICK, call, methods, naming, populate, source

METHODS = {f"{service}.{method}": case for case, service, method in methods()}
GATEWAY = {case: ("lease/" if prefix else "") + path for prefix, path, case
           in re.findall(r'route\(\s*(prefix \+ )?"([\w/]+)",\s+\.(\w+)', source("**/JSONRoute.swift"))}

BYTES = [b"", b"\0", b"\xff", b"\xff" * 512, b"a" * 70_000]
STRINGS = ["", "\0", "\u0301", "a" * 512, "a" * 70_000, f"{INT64_MAX}.{INT64_MAX}.0", f"3.{2**64 - 1}", "-1.-1", *ADDRESSES]
# Only one field is extreme at a time. With these values in the others, a request gets past its first checks.
ORDINARY = {"key": "a", "range_end": "z", "name": "a", "user": "a", "role": "a", "password": "a", "lease": 7, "ID": 7,
            "TTL": 60, "rev": 2, "peerURLs": "http://127.0.0.1:0", "isLearner": True}


def values(field):
    kinds = {field.TYPE_BYTES: BYTES, field.TYPE_STRING: STRINGS, field.TYPE_BOOL: [True, False]}
    return kinds.get(field.type, INTEGERS) + (list(field.enum_type.values_by_number) if field.enum_type else [])


def make(kind, fields):
    cls = message_factory.GetMessageClass(kind)
    return cls(**{name: [value] if hasattr(getattr(cls(), name), "append") else value for name, value in fields.items()})


def messages(kind, ordinary, parents=()):
    """An ordinary message, and then one for each value of each field, also of nested messages."""
    usual = {field.name: value.encode() if field.type == field.TYPE_BYTES else value
             for field in kind.fields if (value := ordinary.get(field.name)) and not field.containing_oneof}
    yield make(kind, usual)
    yield make(kind, {})
    for field in kind.fields:
        if field.message_type in parents:
            choices = [make(field.message_type, {})]
        else:
            choices = messages(field.message_type, ordinary, (*parents, kind)) if field.message_type else values(field)
        for value in choices:
            try:
                message = make(kind, usual | {field.name: value})
            except ValueError:
                continue  # The field's type cannot hold it.
            if kind.name == "Compare" and field.containing_oneof:
                message.target = field.containing_oneof.fields.index(field)
            yield message


def requests(name, member):
    # Apus's own services have no .proto file.
    if name == "apuspb.Usage.Report":
        table = source("Server/Usage/UsageReport.swift").partition("enum View")[2].partition("}")[0]
        views = ", ".join(re.findall(r"^ *case (.*)", table, re.MULTILINE)).split(", ")
        return [wrappers_pb2.StringValue(value=json.dumps({"view": view, field: value})) for view in views
                for field in ("limit", "prefix") for value in [1000, *INTEGERS, 1e308, "", "////" * 9000]]
    if name == "apuspb.Events.List":
        return [wrappers_pb2.StringValue(value=json.dumps({"after": value})) for value in [*INTEGERS, 1e308, "", "/" * 9000]]
    if name in ("apuspb.Backup.History", "apuspb.Backup.Control"):
        return [duration_pb2.Duration(seconds=action).SerializeToString()
                + b"\x10" + (wrappers_pb2.UInt64Value(value=index % 2**64).SerializeToString()[1:] or b"\0")
                for action in [*range(8), -1, INT64_MAX] for index in INTEGERS]
    own_id = int(call(member, "maintenance/status")["header"]["member_id"])
    ordinary = ORDINARY | {"memberID": own_id} | ({"ID": own_id} if name.endswith("MemberUpdate") else {})
    if name.endswith("LeaseGrant"):
        del ordinary["ID"]
    if name.endswith("Alarm"):
        ordinary |= {"action": 1, "alarm": 1}
    return messages(descriptor_pool.Default().FindMethodByName(name).input_type, ordinary)


def test_the_tables_are_read_completely(api):
    declared = {method.full_name for module in (api.rpc, api.election, api.lock, api.health)
                for service in module.DESCRIPTOR.services_by_name.values() for method in service.methods}
    assert declared == {name for name in METHODS if not name.startswith("apuspb.")}
    assert len(GATEWAY) > 45 and set(GATEWAY) < set(METHODS.values())


def over_grpc(channel, name, message, patience):
    data = message if isinstance(message, bytes) else message.SerializeToString()
    responses = channel.unary_stream("/" + "/".join(name.rsplit(".", 1)))(data, timeout=patience)
    try:
        next(responses, None)
    except grpc.RpcError as error:
        assert not re.match("unknown (method|service) ", error.details()), error
    responses.cancel()


def over_json(member, path, message, patience):
    with contextlib.closing(http.client.HTTPConnection(member.endpoint, timeout=patience)) as connection, \
            contextlib.suppress(TimeoutError):
        connection.request("POST", f"/v3/{path}", json_format.MessageToJson(message, indent=None))
        connection.getresponse()


def try_method(member, channel, name, is_full):
    # Locks and streams may rightly stay silent. A request that is abandoned too early only tests less.
    patience = 0.1 if re.search(r"\.(Lock|Campaign|Observe|Watch)$", name) else 30
    for number, message in enumerate(requests(name, member)):
        with naming(member, (name, message)):
            over_grpc(channel, name, message, patience)
            if (path := GATEWAY.get(METHODS[name])) and (is_full or number % 4 == 0):
                over_json(member, path, message, patience)


# In CI, methods share a member, and those that remove what others need come last. The extended tests give each its own.
SHARED = sorted(METHODS, key=lambda name: ("AuthEnable" in name, "Alarm" in name, "Delete" in name,
                                           bool(re.search("Revoke|Resign|Unlock|Compact", name))))


@pytest.mark.parametrize("names", [pytest.param(SHARED, id="all"),
                                   *(pytest.param([name], id=name, marks=pytest.mark.extended) for name in METHODS)])
def test_every_field(api, names, tmp_path):
    flags = [*QUICK, "--log-level=debug", "--warning-apply-duration=1ns", "--warning-unary-request-duration=1ns",
             f"--backup-to=file://{tmp_path}"]
    with Cluster(("apus",), flags) as cluster, open_channel(cluster.endpoints[0]) as channel:
        member = cluster.members[0]
        populate(member)
        for name in names:
            try_method(member, channel, name, is_full=len(names) == 1)
        # What was accepted must also be reported, and be read again after a restart.
        with naming(member, "the restart"):
            member.metrics()
            member.kill()
            member.start().wait_ready()
            member.metrics()
