"""Recognises the stated exception that random plans can meet."""

from .deployment import Deployment, Failure, WrongData, read
from .plans import Step

STATEMENT = "a member waits in standby if a quorum has committed other entries (docs/compatibility.md#differences-in-recovery)"
STANDBY, REASON = "the member is in standby", "a quorum that counts this member has committed other entries"


def is_met(site: Deployment, step: Step) -> bool:
    """Whether the step has failed because a member was restored under the IDs of a quorum that still runs.
    To prove that, this stops the quorum, as the manual says. The member must then serve every acknowledged write."""
    if step.name != "restore_one" or step.options.get("token") == "new" or step.options.get("others") not in ("running", "return"):
        return False
    restored = site.members[0]
    if not any(STANDBY in line and REASON in line for line in restored.log_since_start().splitlines()):
        return False
    site.crash(*(member for member in site.supervised if member not in site.members))
    try:
        served = site.retry(lambda: read(restored))
    except Failure:
        return False
    # It may have one key more, from the put that got no response.
    if site.data.items() - served.items() or len(served) > len(site.data) + 1:
        raise WrongData(f"{restored.name} serves wrong data after its standby")
    return True
