"""Takes CPU profiles of all Apus members throughout a scenario."""

import contextlib
import http.client
import threading

from kit import Background, Cluster, Member, profiles


class Profiler(Background):
    """Each member is asked on its own thread, so that a paused member does not hold up the others' profiles."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(pause=0.05)
        self.cluster = cluster
        self.requests: dict[Member, threading.Thread] = {}
        self.sampled: list[str] = []
        self.problems: list[str] = []

    def step(self, _thread: int, _number: int) -> None:
        for member in [*self.cluster.members]:
            if member.kind == "apus" and not (member in self.requests and self.requests[member].is_alive()):
                self.requests[member] = threading.Thread(target=self.take, args=(member,), daemon=True)
                self.requests[member].start()

    def take(self, member: Member) -> None:
        try:
            # The member may be dead, stopping or in standby.
            with contextlib.suppress(ConnectionError, TimeoutError, http.client.HTTPException, profiles.Refused):
                if profiles.fetch(member, "profile?seconds=2").flat:
                    self.sampled.append(member.name)
        except Exception as error:
            self.problems.append(f"the profile of {member.name} is invalid: {error!r}")

    def findings(self) -> list[str]:
        return self.problems + (["no CPU profile came back"] if self.requests and not self.sampled else [])
