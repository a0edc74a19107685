# The preStop hook of a member. It waits while the quorum depends on this member: docs/internals/deployment.md#rollouts.
# The arguments are the DNS names of all pods, and of the pods that are ready and not terminating.
all_pods=$1
ready_pods=$2

fetch() { timeout 6 wget -Y off -qO- "http://$1:2381/$2" 2>/dev/null; }
look_up() { nslookup -type=a "$1." 2>&1; }
addresses() { awk '/^Name:/ { found = 1 } found && /^Address/ { print $2 }' | sort -u; }
# A process whose member has left is ready too, but has no leader.
is_voting() { fetch "$1" readyz >/dev/null && fetch "$1" metrics | grep -qx 'etcd_server_has_leader 1'; }

is_needed() {
  metrics=$(fetch 127.0.0.1 metrics)
  members=$(echo "$metrics" | grep -c '^etcd_network_known_peers{.* 1$')
  # A cluster of one or two can never spare a member, and a learner has no vote.
  [ "$members" -ge 3 ] && echo "$metrics" | grep -qx 'etcd_server_is_learner 0' || return 1
  ready=$(look_up "$ready_pods")
  # The quorum is already lost, or the whole cluster is being stopped.
  case $ready in *NXDOMAIN*) return 1 ;; esac
  # Pods that terminate together stop in descending order of their addresses, so that they do not wait for each other.
  later=$(look_up "$all_pods" | addresses | awk -v own="$POD_IP" '$1 < own')
  voters=0
  for address in $({ echo "$ready" | addresses; echo "$later"; } | sort -u); do
    if [ "$address" != "$POD_IP" ] && is_voting "$address"; then voters=$((voters + 1)); fi
  done
  [ "$voters" -le $((members / 2)) ]
}

# Until kube-proxy has learned of the deletion, the Service still sends new connections here.
sleep 5
member=$(pidof apus | xargs -n 1 | sort -n | head -n 1)
if is_needed; then
  echo '{"level":"warn","msg":"this pod stops when the other members are a quorum without it; repair the pods that are not ready"}' >"/proc/$member/fd/2"
  while is_needed; do sleep 2; done
fi
# The kubelet now sends SIGTERM, but would wait the whole grace period for a member that hangs.
(sleep 30 && kill -KILL "$member") </dev/null >/dev/null 2>&1 &
