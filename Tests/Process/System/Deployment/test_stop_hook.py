"""When the chart's preStop hook lets a member stop, with substitutes for DNS and the other pods. test_kubernetes.py runs it in pods."""

import subprocess

import pytest
from kit import ROOT

# Each sleep begins the next state. A state has a letter for each pod, and the hook runs in the first:
# v is a ready voter, u a voter whose pod is not ready, l a learner, and x does not respond.
SUBSTITUTES = """
step=0
sleep() { [ $1 != 30 ] || return 1; step=$((step + 1)); state=$(echo $STATES | cut -d' ' -f$step); [ -n "$state" ] || { echo waits; exit; }; }
pidof() { echo none; }
role() { echo $state | cut -c${1##*.}; }
nslookup() {
  for pod in $(seq ${#state}); do
    if [ $2 = all. ] || [ $(role $pod) = v ]; then echo Name:; echo Address: 127.0.0.$pod; fi
  done | grep . || echo NXDOMAIN
}
timeout() {
  case $(role ${6%:*})/${6##*/} in
    x/* | l/readyz) return 1 ;;
    l/metrics) echo etcd_server_is_learner 1 ;;
  esac
  echo etcd_server_has_leader 1
  seq -f 'etcd_network_known_peers{%g} 1' ${#state}
}
"""


@pytest.mark.parametrize("states, waits", [
    ("uvv uvv", False), ("uvx uvx", True), ("uvx uvv", False), ("uv uv", False), ("uvvvx uvvvx", False), ("uvvxx uvvxx", True),
    ("uvvl uvvl", False), ("uvxl uvxl", True), ("lvvx lvvx", False),
    ("xvx uvx uvx", True), ("uvx xvx xvx xvx uvx", True), ("uvx uux uux uux uvx", True),
    ("uuu uuu uuu", False), ("uvx" + " uxx" * 11, False),
])
def test_the_hook_waits_while_the_quorum_needs_the_member(states, waits):
    script = SUBSTITUTES + (ROOT / "packaging/helm/apus/before-stop.sh").read_text() + "echo stops"
    done = subprocess.run(["sh", "-c", script, "hook", "all", "ready", "0"], capture_output=True, text=True, check=True,
                          env={"PATH": "/usr/bin:/bin", "STATES": states, "POD_IP": "127.0.0.1"})
    assert done.stdout.strip() == ("waits" if waits else "stops")
