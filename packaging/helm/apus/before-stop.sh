# The preStop hook of a member. It waits while the quorum depends on this member: docs/internals/deployment.md#rollouts.
# The arguments are the DNS names of all pods, and of the pods that are ready and not terminating,
# and the seconds for which DNS caches them.
all_pods=$1
ready_pods=$2
# A member that restarts is absent from the ready pods for two cache lifetimes. Each check takes at least 2 s.
max_doubts=$(($3 + 10))

fetch() { timeout 6 wget -Y off -qO- "http://$1:2381/$2" 2>/dev/null; }
look_up() { nslookup -type=a "$1." 2>&1; }
addresses() { awk '/^Name:/ { found = 1 } found && /^Address/ { print $2 }' | sort -u; }
# A process whose member has left is ready too, but has no leader.
is_voting() { fetch "$1" readyz >/dev/null && fetch "$1" metrics | grep -qx 'etcd_server_has_leader 1'; }
is_learner() { fetch "$1" metrics | grep -qx 'etcd_server_is_learner 1'; }

# Prints whether the quorum needs this member: yes, no, or doubtful if the member or the whole cluster seems to be down.
is_needed() {
  all=$(look_up "$all_pods")
  case $all in *NXDOMAIN*) echo no; return ;; esac  # The release was uninstalled.
  ready=$(look_up "$ready_pods")
  case $ready in *NXDOMAIN*) echo doubtful; return ;; esac
  members=$(fetch 127.0.0.1 metrics | grep -c '^etcd_network_known_peers{.* 1$')
  [ "$members" -gt 0 ] || { echo doubtful; return; }
  voters=$members
  for address in $(echo "$all" | addresses); do
    if is_learner "$address"; then voters=$((voters - 1)); fi
  done
  # A cluster of one or two can never spare a member.
  if [ "$voters" -lt 3 ] || is_learner 127.0.0.1; then echo no; return; fi
  # Pods that terminate together stop in descending order of their addresses, so that they do not wait for each other.
  later=$(echo "$all" | addresses | awk -v own="$POD_IP" '$1 < own')
  staying=0
  for address in $({ echo "$ready" | addresses; echo "$later"; } | sort -u); do
    if [ "$address" != "$POD_IP" ] && is_voting "$address"; then staying=$((staying + 1)); fi
  done
  if [ "$staying" -gt $((voters / 2)) ]; then echo no; else echo yes; fi
}

# Until kube-proxy has learned of the deletion, the Service still sends new connections here.
sleep 5
member=$(pidof apus | xargs -n 1 | sort -n | head -n 1)
warning='this pod stops when the other members are a quorum without it; check that they are ready, and that it can resolve them and reach their port 2381'
doubts_left=2
while [ "$doubts_left" -gt 0 ]; do
  case $(is_needed) in
    no) break ;;
    doubtful) doubts_left=$((doubts_left - 1)) ;;
    yes)
      [ "$doubts_left" = "$max_doubts" ] || printf '{"level":"warn","msg":"%s"}\n' "$warning" >"/proc/$member/fd/2"
      doubts_left=$max_doubts ;;
  esac
  sleep 2
done
# The kubelet now sends SIGTERM, but would wait the whole grace period for a member that hangs.
(sleep 30 && kill -KILL "$member") </dev/null >/dev/null 2>&1 &
