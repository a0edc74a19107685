"""The check of durability for a test that is not a story."""

from kit import shims

from . import durability


def record_file_calls(member):
    """Returns the file that gets the member's trace, from its next start on."""
    folder = member.cluster.folder
    trace = folder / f"{member.name}.trace"
    trace.write_text("")
    member.data = member.data.resolve()
    member.environment = member.environment | {
        "LD_PRELOAD": str(shims.build("failing_calls", folder, "-U_FORTIFY_SOURCE")), "SWEEP_MODE": "list", "SWEEP_DEPTH": "0",
        "SWEEP_ROOT": str(member.data), "SWEEP_LOG": "/dev/null", "SWEEP_TRACE": str(trace)}
    return trace


def check_syncs(trace):
    """The member must have exited."""
    found = durability.violations(trace.read_text()) + durability.late_syncs(trace.read_text())
    assert not found, "; ".join(found[:20])
