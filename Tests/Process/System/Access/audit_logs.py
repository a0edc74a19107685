"""Starts members with an audit log, and reads its lines."""

import json

from kit import Cluster, until


def audited(folder, *flags, size=1, **options):
    cluster = Cluster(["apus"] * size, ["--bcrypt-cost=4", *flags], **options)
    for member in cluster.members:
        member.audit = folder / f"{member.name}.audit"
        member.flags.append(f"--audit-log={member.audit}")
    return cluster


def lines(file):
    return [json.loads(line) for line in file.read_bytes().split(b"\n")[:-1]]


def line(member, **fields):
    """Waits for the only line that has these fields."""
    (found,) = until(lambda: [each for each in lines(member.audit) if fields.items() <= each.items()],
                     what=str(fields), details=member.audit.read_text)
    return found


def keys(operation, key, **more):
    return [{"op": operation, "key": key, **more}]
