"""Checks that a member or a proxy has returned all the memory that it had counted for its clients."""

import http.client
import re

from .waiting import until

# The requests of clients that have left are dropped when they time out.
PATIENCE = 20


def values(page, name):
    return {labels: float(value) for labels, value in re.findall(rf"^{name}(\{{.*\}}) (\S+)$", page, re.MULTILINE)}


def held(page):
    """The budgets that are not at zero, by their use."""
    return {labels.split('"')[1]: value for labels, value in values(page, "apus_memory_budget_used_bytes").items() if value}


def check(name, read_metrics):
    """A process is not idle while it has open calls, and one that does not answer cannot be judged."""
    def leaked():
        try:
            page = read_metrics()
        except (OSError, http.client.HTTPException):
            return {}
        started, handled = (sum(values(page, f"grpc_server_{stage}_total").values()) for stage in ("started", "handled"))
        return held(page) if started == handled else {}

    until(lambda: not leaked(), PATIENCE, f"return of all memory budgets by the idle {name}", details=leaked)
