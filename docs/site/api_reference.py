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
`scripts/manual` generates this page from the files in `protos`."""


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


def link(type_name: str, is_stream: bool = False) -> str:
    name = type_name.rpartition(".")[2]
    return f"{'stream of ' * is_stream}[{name}](#{name.lower()})"


def type_names(files: list[FileDescriptorProto]) -> dict[str, str]:
    """The texts for enumerations and maps, which have no sections of their own."""
    scopes = {f".{file.package}": file for file in files}
    messages = {f".{file.package}.{message.name}": message for file in files for message in file.message_type}
    names = {f"{name}.{enum.name}": ", ".join(f"`{value.name}`" for value in enum.value)
             for name, scope in (scopes | messages).items() for enum in scope.enum_type}
    return names | {f"{name}.{entry.name}": "pairs of " + " and ".join(type_of(field, names) for field in entry.field)
                    for name, message in messages.items() for entry in message.nested_type}


def type_of(field: FieldDescriptorProto, names: dict[str, str]) -> str:
    scalar = FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()
    text = names.get(field.type_name, link(field.type_name)) if field.type_name else scalar
    return f"list of {text}" if field.label == field.LABEL_REPEATED else text


def services(file: FileDescriptorProto) -> Iterator[str]:
    for number, service in enumerate(file.service):
        yield f"\n### {file.package}.{service.name}\n\n| Call | Request and response | Description |\n| --- | --- | --- |"
        for row, call in enumerate(service.method):
            text = comment(file, file.SERVICE_FIELD_NUMBER, number, ServiceDescriptorProto.METHOD_FIELD_NUMBER, row)
            yield f"| `{call.name}` | {link(call.input_type, call.client_streaming)}, {link(call.output_type, call.server_streaming)} | {text} |"


def messages(file: FileDescriptorProto, names: dict[str, str]) -> Iterator[str]:
    for number, message in enumerate(file.message_type):
        yield f"\n### {message.name}\n"
        yield "| Field | Type | Description |\n| --- | --- | --- |" if message.field else "It has no fields."
        for row, field in enumerate(message.field):
            text = comment(file, file.MESSAGE_TYPE_FIELD_NUMBER, number, DescriptorProto.FIELD_FIELD_NUMBER, row)
            choice = f" (one of `{message.oneof_decl[field.oneof_index].name}`)" if field.HasField("oneof_index") else ""
            yield f"| `{field.name}`{choice} | {type_of(field, names)} | {text} |"


def page() -> Iterator[str]:
    files = read_files()
    yield f"{INTRODUCTION}\n\n## Services"
    for file in files:
        yield from services(file)
    yield "\n## Messages"
    for file in files:
        yield from messages(file, type_names(files))


if __name__ == "__main__":
    print("\n".join(page()))
