"""Prints the API reference, made from the definitions and comments in protos/."""

import pathlib
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator

from google.protobuf.descriptor_pb2 import (
    DescriptorProto,
    FieldDescriptorProto,
    FileDescriptorProto,
    FileDescriptorSet,
    ServiceDescriptorProto,
)

PROTOS = pathlib.Path(__file__).resolve().parents[2] / "protos"
# The other files describe the Raft log, which clients never see.
PUBLIC = ["rpc.proto", "v3lock.proto", "v3election.proto", "health.proto"]
INTRODUCTION = """# API reference

These are the gRPC services of etcd's v3 API. Most calls are also available as [JSON over HTTP](../http.md#json-gateway).
`scripts/manual` generates this page from the files in `protos`.

Responses also have the field `header`, a [ResponseHeader](#responseheader), except for those of `RangeStream` and the health service.
A message that is named without a link has no other fields."""
HEADER = ".etcdserverpb.ResponseHeader"


def read_files() -> list[FileDescriptorProto]:
    with tempfile.NamedTemporaryFile() as output:
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", f"-I{PROTOS}", "--include_imports", "--include_source_info",
                        f"--descriptor_set_out={output.name}", *PUBLIC], check=True)
        return list(FileDescriptorSet.FromString(output.read()).file)


def comment(file: FileDescriptorProto, *path: int) -> str:
    """The comment above a definition. descriptor.proto describes the path, under `SourceCodeInfo`."""
    text = next(place.leading_comments for place in file.source_code_info.location if tuple(place.path) == path)
    # A bar would end a table's cell, and outside of code an angle bracket would begin a tag.
    return re.sub(r"`[^`]*`|<", lambda found: r"\<" if found[0] == "<" else found[0], " ".join(text.split())).replace("|", r"\|")


def own_fields(message: DescriptorProto) -> list[FieldDescriptorProto]:
    """All fields except for the header, which the introduction describes once."""
    return [field for field in message.field if field.type_name != HEADER]


def all_messages(files: list[FileDescriptorProto]) -> dict[str, DescriptorProto]:
    return {f".{file.package}.{message.name}": message for file in files for message in file.message_type}


def used_types(files: list[FileDescriptorProto]) -> set[str]:
    """The types that occur in calls. The others exist only in the Raft log or the store."""
    messages = all_messages(files)
    used = {name for file in files for service in file.service for call in service.method for name in (call.input_type, call.output_type)}
    while nested := {field.type_name for name in used & messages.keys() for field in messages[name].field} - used:
        used |= nested
    return used


def type_names(files: list[FileDescriptorProto]) -> dict[str, str]:
    """The texts for messages, enumerations and maps. Only a message with fields of its own has a section to link to."""
    scopes = {f".{file.package}": file for file in files}
    messages = all_messages(files)
    names = {name: f"[{message.name}](#{message.name.lower()})" if own_fields(message) else message.name for name, message in messages.items()}
    names |= {f"{name}.{enum.name}": ", ".join(f"`{value.name}`" for value in enum.value)
              for name, scope in (scopes | messages).items() for enum in scope.enum_type}
    return names | {f"{name}.{entry.name}": "pairs of " + " and ".join(type_of(field, names) for field in entry.field)
                    for name, message in messages.items() for entry in message.nested_type}


def type_of(field: FieldDescriptorProto, names: dict[str, str]) -> str:
    text = names[field.type_name] if field.type_name else FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()
    return f"list of {text}" if field.label == field.LABEL_REPEATED else text


def services(file: FileDescriptorProto, names: dict[str, str]) -> Iterator[str]:
    for number, service in enumerate(file.service):
        yield f"\n### {file.package}.{service.name}\n\n| Call | Request and response | Description |\n| --- | --- | --- |"
        for row, call in enumerate(service.method):
            text = comment(file, file.SERVICE_FIELD_NUMBER, number, ServiceDescriptorProto.METHOD_FIELD_NUMBER, row)
            request = "stream of " * call.client_streaming + names[call.input_type]
            response = "stream of " * call.server_streaming + names[call.output_type]
            yield f"| `{call.name}` | {request}, {response} | {text} |"


def section(file: FileDescriptorProto, number: int, names: dict[str, str]) -> Iterator[str]:
    message = file.message_type[number]
    rows = []
    for row, field in enumerate(message.field):
        text = comment(file, file.MESSAGE_TYPE_FIELD_NUMBER, number, DescriptorProto.FIELD_FIELD_NUMBER, row)
        choice = f" (one of `{message.oneof_decl[field.oneof_index].name}`)" if field.HasField("oneof_index") else ""
        if text or field.type_name != HEADER:
            rows.append((f"`{field.name}`{choice}", type_of(field, names), text))
    yield f"\n### {message.name}\n"
    if len(rows) == 1:
        name, kind, text = rows[0]
        yield f"{name} ({kind}): {text}".removesuffix(": ")
    else:
        yield "| Field | Type | Description |\n| --- | --- | --- |"
        yield from (f"| {' | '.join(cells)} |" for cells in rows)


def page() -> Iterator[str]:
    files = read_files()
    names, used = type_names(files), used_types(files)
    yield f"{INTRODUCTION}\n\n## Services"
    for file in files:
        yield from services(file, names)
    yield "\n## Messages"
    for file in files:
        for number, message in enumerate(file.message_type):
            if own_fields(message) and f".{file.package}.{message.name}" in used:
                yield from section(file, number, names)


if __name__ == "__main__":
    print("\n".join(page()))
