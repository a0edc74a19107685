# Turns an example host that runs an API server into a node: containerd, the kubelet, kube-proxy and CoreDNS.
# test_kubernetes.py sources it, with LAYOUT and VERSION (the image), GATEWAY (the host's address for pods) and DNS_CACHE.
[ $$ = 1 ] && [ "$PWD" = /run/work ] || { echo "this script changes mounts and routes, so it runs only on an example host" >&2; return 1; }

# Namespaces do not separate cgroups and most kernel settings, so make them read-only. The kubelet insists on some values.
for path in $(findmnt --list --noheadings --output TARGET --submounts /sys); do mount -o remount,bind,ro "$path"; done
for path in /proc/sys/{fs,kernel,vm}; do mount -o bind,ro $path $path; done
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=$(mktemp)
  echo "${setting#*=}" > "$file"
  mount --bind "$file" "/proc/sys/${setting%=*}"
done
mount -t tmpfs logs /var/log
mount --make-rshared /

# The bridge has a fixed MAC address, because it would otherwise take a pod's and lose it with that pod.
ip link add pods address 02:00:00:00:00:01 up type bridge
ip address add "$GATEWAY/16" dev pods
ip route add 10.96.0.0/16 dev pods
rm -f /etc/resolv.conf
printf 'nameserver %s\nsearch cluster.local\noptions ndots:5\n' "$GATEWAY" > /etc/resolv.conf
mkdir -p cni pods /etc/kubernetes/manifests
cat > cni/pods.conflist <<EOF
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "10.244.0.0/16"}}]}
EOF

printf '#!/bin/sh\nexec runc --rootless=true "$@"\n' > /run/bin/runc-without-cgroups
chmod +x /run/bin/runc-without-cgroups
cat > containerd.toml <<EOF
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "registry.example.com/pause:1"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$PWD/cni"}
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {BinaryName = "/run/bin/runc-without-cgroups"}
EOF
containerd --config containerd.toml 2> containerd.log &
cp -r "$LAYOUT" /var/tmp/images
umoci config --image /var/tmp/images:apus --tag pause --config.entrypoint sleep --config.cmd 2147483647
tar -c -C /var/tmp/images . | ctr --connect-timeout 60s -n k8s.io image import --base-name example.com/imported -
ctr -n k8s.io image tag example.com/imported:pause registry.example.com/pause:1
ctr -n k8s.io image tag example.com/imported:apus {docker.io/library,registry.example.com}/apus:"$VERSION"

cat > kubelet.yaml <<EOF
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
featureGates: {KubeletInUserNamespace: true}
cgroupsPerQOS: false
enforceNodeAllocatable: []
protectKernelDefaults: true
failCgroupV1: false
failSwapOn: false
oomScoreAdj: 0
localStorageCapacityIsolation: false
evictionHard: {memory.available: "0%"}
syncFrequency: 10s
clusterDNS: [$GATEWAY]
clusterDomain: cluster.local
resolvConf: ""
staticPodPath: /etc/kubernetes/manifests
podLogsDir: $PWD/pods
volumePluginDir: /var/lib/volume-plugins
EOF
cat > Corefile <<EOF
. {
  bind $GATEWAY
  hosts /dev/null example.com {
    $GATEWAY s3.example.com
  }
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG
    ttl $DNS_CACHE
  }
  cache $DNS_CACHE
}
EOF
kubelet --config=kubelet.yaml --kubeconfig="$KUBECONFIG" --hostname-override=node --node-ip="$IP" 2> kubelet.log &
kube-proxy --kubeconfig="$KUBECONFIG" --hostname-override=node --conntrack-max-per-core=0 --oom-score-adj=0 2> proxy.log &
coredns > coredns.log 2>&1 &
kube-scheduler --kubeconfig="$KUBECONFIG" --leader-elect=false --secure-port=0 2> scheduler.log &
kube-controller-manager --kubeconfig="$KUBECONFIG" --leader-elect=false --secure-port=0 --flex-volume-plugin-dir=/var/lib/volume-plugins \
  --controllers=statefulset,job,serviceaccount,endpointslice,persistentvolume-binder,pvc-protection,garbagecollector,disruption,nodelifecycle \
  2> controllers.log &

kubectl create -f - <<EOF
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
allowVolumeExpansion: true
EOF
for volume in volume-{1..8}; do
  mkdir /var/lib/$volume
  cat <<EOF
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: $volume}
spec:
  storageClassName: local
  capacity: {storage: 8Gi}
  accessModes: [ReadWriteOnce, ReadWriteMany]
  local: {path: /var/lib/$volume}
  nodeAffinity: {required: {nodeSelectorTerms: [matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]]}}
EOF
done | kubectl create -f -
kubectl wait node/node --for=create --timeout=2m
kubectl wait node/node --for=condition=Ready --timeout=2m
