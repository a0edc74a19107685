"""The pages about Kubernetes and the Helm chart, run on the example hosts with a real control plane."""

import base64
import contextlib
import json
import re
import subprocess
import sys

import example_hosts
import kubelet
import programs
import pytest
from certificates import Authority
from harness import ROOT, until
from manual import SYSTEMD, runnable

HELM, RECOVERY = ROOT / "docs/deploy/helm.md", ROOT / "docs/operate/kubernetes-recovery.md"
pytestmark = [pytest.mark.extended, pytest.mark.skipif(not example_hosts.available(), reason="namespaces need root")]

# `kubectl exec` would need the streaming protocol of a real kubelet.
KUBECTL = """#!/bin/sh
[ "$1" = exec ] || exec {kubectl} "$@"
pod=$2
shift 3
exec runc exec "$pod" "$@"
"""
NODES = f"""
kube-controller-manager --kubeconfig=$KUBECONFIG --leader-elect=false --secure-port=0 \
  --controllers=statefulset,serviceaccount,endpointslice,persistentvolume-binder,pvc-protection,garbagecollector,disruption 2> controllers.log &
kube-scheduler --kubeconfig=$KUBECONFIG --leader-elect=false --secure-port=0 2> scheduler.log &
kubectl proxy > proxy.log 2>&1 &
until curl -fs http://127.0.0.1:8001/readyz; do sleep 0.2; done
ip link add pods up type bridge
ip address add {kubelet.GATEWAY}/16 dev pods
{sys.executable} {kubelet.__file__} $BUNDLE > kubelet.log 2>&1 &
echo "kill $!; runc list -q | xargs -rn1 runc delete --force" > /run/stop-pods
trap 'sh /run/stop-pods' EXIT
"""
S3_SERVER = f"""
export AWS_ACCESS_KEY_ID=tester AWS_SECRET_ACCESS_KEY=not-a-secret
mkdir -p /var/lib/s3/backups
MINIO_ROOT_USER=$AWS_ACCESS_KEY_ID MINIO_ROOT_PASSWORD=$AWS_SECRET_ACCESS_KEY MINIO_UPDATE=off MINIO_BROWSER=off \
  minio server /var/lib/s3 --address {kubelet.GATEWAY}:9000 --certs-dir s3 > minio.log 2>&1 &
until curl -fs --cacert s3-ca.pem https://s3.example.com:9000/minio/health/cluster; do sleep 0.5; done
"""


def install(host, *names):
    """Puts these programs on the host's PATH."""
    for name in names:
        host.run(f"ln -s {programs.find(name)} /run/bin/{name}")
    host.run("export HOME=$PWD; hash -r")


@contextlib.contextmanager
def hosts_with_logs(folder):
    with example_hosts.Hosts(folder) as hosts:
        hosts["n1"].timeout = 600
        try:
            yield hosts
        finally:
            # pytest shows this only after a failure.
            for log in sorted(hosts.work.glob("*.log")):
                print(f"--- {log.name}", *log.read_text(errors="replace").splitlines()[-25:], sep="\n")


def wait_for_backup(host, metrics="curl -fs http://127.0.0.1:2379/metrics"):
    """A reader of the page is slower than the backup, but the test may be faster."""
    until(lambda: {"apus_backup_restorable 1", "apus_backup_lag_seconds 0"} <= set(host.run(f"{metrics} | grep ^apus_backup").splitlines()), 120, "backup")


def test_the_recovery_walk_through(tmp_path):
    with hosts_with_logs(tmp_path) as hosts:
        install(hosts["n1"], "kube-apiserver", "kubectl")
        (hosts.work / "backup").mkdir()
        for name in ("n1", "n2", "n3"):
            hosts[name].run("chown apus backup; mkdir /var/lib/apus/backup; mount --bind backup /var/lib/apus/backup")

        def run(*sections):
            for block in runnable(RECOVERY, *sections):
                hosts.run(block)

        def objects():
            listed = json.loads(hosts["n1"].run("kubectl -n shop get deployments,services,configmaps,secrets -o json").rpartition("<done")[0])
            for each in listed["items"]:
                del each["metadata"]["resourceVersion"]
            return listed["items"]

        for block in runnable(SYSTEMD):
            hosts.run(block)
        run("turn-on-continuous-backup", "start-an-api-server")
        before = objects()
        run("make-the-mistake")
        assert len(before) == 4 and objects() == []
        assert "has been compacted" in hosts["n1"].run("! apusctl get --rev=2 key")

        wait_for_backup(hosts["n1"])
        run("find-the-deletion", "undo-it")
        assert objects() == before

        last_write, loss = runnable(RECOVERY, "lose-all-members")
        hosts.run(last_write)
        wait_for_backup(hosts["n1"])
        hosts.run(loss)
        run("restore-the-cluster")
        assert [each["metadata"]["uid"] for each in objects() if each["metadata"]["name"] != "last"] == [each["metadata"]["uid"] for each in before]
        wait_for_backup(hosts["n1"])
        assert hosts["n1"].run("apusutl backup list $backup -w json").count('"history"') == 2


class Kubernetes:
    """A control plane and three nodes, all on the host n1."""

    def __init__(self, hosts):
        self.hosts, self.host, self.work = hosts, hosts["n1"], hosts.work

    def run(self, commands):
        return self.host.run(commands).rpartition("<done")[0]

    def get(self, what):
        return json.loads(self.run(f"kubectl get {what} -o json"))

    def follow(self, *sections):
        for block in runnable(HELM, *sections):
            self.hosts.run(block)

    def deploy(self, options):
        self.run(f"helm upgrade --install apus packaging/helm/apus --reuse-values {options}; kubectl rollout status statefulset/apus")

    def refusal(self, options):
        return self.run(f"! helm upgrade apus packaging/helm/apus --reuse-values {options}")

    def voters(self):
        """The IDs of the members by name. None may be a learner."""
        members = json.loads(self.run("kubectl exec apus-0 -- apusctl member list -w json"))["members"]
        assert not any(member.get("isLearner") for member in members)
        assert sorted(member["name"] for member in members) == [f"apus-{number}" for number in range(len(members))]
        return {member["name"]: member["ID"] for member in members}

    def client(self, secret):
        """The command of a client outside the pods, with the certificate of this Secret."""
        (self.work / secret).mkdir(exist_ok=True)
        for name, content in self.get(f"secret {secret}")["data"].items():
            (self.work / secret / name).write_bytes(base64.b64decode(content))
        return f"etcdctl --endpoints=https://apus.$NAMESPACE.svc:2379 --cacert={secret}/ca.crt --cert={secret}/tls.crt --key={secret}/tls.key"


@pytest.fixture
def kubernetes(image, tmp_path):
    with hosts_with_logs(tmp_path) as hosts:
        host = hosts["n1"]
        install(host, "helm", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
        (hosts.work / "packaging").symlink_to(ROOT / "packaging")
        (hosts.work / "kubectl").write_text(KUBECTL.format(kubectl=programs.find("kubectl")))
        host.run("install kubectl /run/bin; apus --data-dir /var/lib/control-plane 2> control-plane.log &")
        api_server = runnable(RECOVERY, "start-an-api-server")[0].text
        host.run(re.sub(r"--etcd-servers=\S+", "--etcd-servers=http://127.0.0.1:2379", api_server))
        host.run(f"BUNDLE={image}/bundle NAMESPACE=default\n{NODES}")
        try:
            yield Kubernetes(hosts)
        finally:
            # The containers would end with the host, but their cgroups would stay. A shell that has failed has stopped them itself.
            inside = ["nsenter", f"--mount=/proc/{host.process.pid}/ns/mnt", f"--pid=/proc/{host.process.pid}/ns/pid_for_children"]
            log = (hosts.work / "kubelet.log").read_text()
            subprocess.run([*inside, "sh", "/run/stop-pods"], check=False)
        assert "crashed" not in log


def test_the_helm_page(kubernetes):
    kubernetes.follow("install", "add-users")
    kubernetes.run("NAMESPACE=apus")
    assert len({pod["spec"]["nodeName"] for pod in kubernetes.get("pods")["items"]}) == 3
    until(lambda: kubernetes.get("pdb apus")["status"]["disruptionsAllowed"] == 1, 60, "budget of one pod")
    shop = kubernetes.client("shop-tls")
    assert kubernetes.run(f"{shop} put /shop/apple 3") == "OK\n"
    assert "permission denied" in kubernetes.run(f"! {shop} get greeting")
    on_metrics_port = """curl -s -o /dev/null -w '%{http_code}' -d '{"key": "AA=="}' http://apus.apus.svc:2381/v3/kv/range"""
    assert kubernetes.run(on_metrics_port) == "404"
    founders = kubernetes.voters()

    growing, shrinking = runnable(HELM, "scale")
    kubernetes.hosts.run(growing)
    assert len(kubernetes.voters()) == 5
    assert "upgrade with shrinkFrom=5 first" in kubernetes.refusal("--set replicaCount=3")
    kubernetes.hosts.run(shrinking)
    assert kubernetes.voters() == founders

    kubernetes.follow("replace-a-lost-volume")
    assert [name for name, member in kubernetes.voters().items() if member != founders[name]] == ["apus-1"]

    authority = Authority(kubernetes.work / "s3")
    authority.sign("server", names="DNS:s3.example.com")
    install(kubernetes.host, "minio")
    kubernetes.run(f"cp s3/ca.pem s3-ca.pem; cp s3/server.pem s3/public.crt; cp s3/server.key s3/private.key\n{S3_SERVER}")
    backing_up, listing = runnable(HELM, "back-up")
    kubernetes.hosts.run(backing_up)
    kubernetes.run(f"{shop} put /shop/apple 4")
    wait_for_backup(kubernetes.host, "kubectl exec apus-0 -- wget -qO- http://127.0.0.1:2381/metrics")
    kubernetes.hosts.run(listing)

    kubernetes.follow("restore-the-cluster")
    assert len(kubernetes.voters()) == 3
    # The certificate from the start still works, so no upgrade has replaced the CA.
    assert kubernetes.run(f"{shop} get /shop/apple") == "/shop/apple\n4\n"


def test_scaling_loses_no_acknowledged_write(kubernetes):
    kubernetes.deploy("--set replicaCount=1")
    root = kubernetes.client("apus-root")
    kubernetes.run(f"""for key in $(seq 100000); do
        [ ! -e stop ] || break
        if {root} put /written/$key value > /dev/null 2>&1; then echo /written/$key; fi
        sleep 0.2
      done > acknowledged &
      writer=$!""")
    # The last step reuses the volumes of members that have left.
    for old, new in ((1, 3), (3, 5), (5, 3), (3, 1), (1, 3)):
        if new < old:
            kubernetes.deploy(f"--set replicaCount={new},shrinkFrom={old}")
            assert len(kubernetes.voters()) == new
        kubernetes.deploy(f"--set replicaCount={new},shrinkFrom=0")
        assert len(kubernetes.voters()) == new
    acknowledged = set(kubernetes.run("touch stop; wait $writer; cat acknowledged").split())
    assert len(acknowledged) > 10
    for pod in kubernetes.voters():
        assert acknowledged <= set(kubernetes.run(f"kubectl exec {pod} -- apusctl get --prefix --keys-only /written/").split())


def test_a_pod_that_cannot_start_is_deleted_only_by_force(kubernetes):
    kubernetes.deploy("--set antiAffinity=required")
    upgrade = "helm upgrade apus packaging/helm/apus --reuse-values --set"
    kubernetes.run(f"{upgrade} replicaCount=4; kubectl wait pod/apus-3 --for=create; kubectl wait pod/apus-3 --for=condition=PodScheduled=false")
    kubernetes.run(f"{upgrade} replicaCount=3,shrinkFrom=4")
    assert "still leaving" in kubernetes.refusal("--set shrinkFrom=0")
    kubernetes.deploy("--set shrinkFrom=0,forceShrink=true")
    assert len(kubernetes.voters()) == 3


def test_passwords_new_certificates_and_a_second_installation(kubernetes):
    values = {"replicaCount": 1, "tls": {"clients": "server"}, "backup": {"to": "file:///backup", "claimName": "backup"},
              "auth": {"rootPasswordSecret": "password", "users": [{"name": "$(POD_NAME) é", "roles": ["root"], "passwordSecret": "password"}]}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backup"},
             "spec": {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}}
    (kubernetes.work / "values.json").write_text(json.dumps(values))
    (kubernetes.work / "claim.json").write_text(json.dumps(claim))
    kubernetes.run("kubectl create -f claim.json; kubectl create secret generic password --from-literal=password='a $b'")
    kubernetes.deploy("-f values.json")
    login = "--user '$(POD_NAME) é:a $b'"
    # A write that precedes the first snapshot is not in the log.
    wait_for_backup(kubernetes.host, "kubectl exec apus-0 -- wget -qO- http://127.0.0.1:2381/metrics")
    assert kubernetes.run(f"kubectl exec apus-0 -- apusctl {login} put key value") == "OK\n"
    assert "user name is empty" in kubernetes.run("! kubectl exec apus-0 -- apusctl get key")
    until(lambda: "key" in kubernetes.run("kubectl exec apus-0 -- apusutl backup log file:///backup"), 60, "change in the backup")

    pod, peer = kubernetes.get("pod apus-0")["metadata"]["uid"], kubernetes.get("secret apus-peer")["data"]
    kubernetes.deploy("--set tls.dnsNames={store.example.com}")
    served = "openssl s_client -connect apus.default.svc:2379 2> /dev/null | openssl x509 -noout -ext subjectAltName"
    until(lambda: "store.example.com" in kubernetes.run(served), 120, "new certificate")
    assert (pod, peer) == (kubernetes.get("pod apus-0")["metadata"]["uid"], kubernetes.get("secret apus-peer")["data"])
    kubernetes.run("kubectl annotate secret apus-peer --overwrite --field-manager=helm apus/renew-at=1")
    kubernetes.deploy("--force-conflicts")
    renewed = kubernetes.get("secret apus-peer")["data"]
    assert renewed["tls.crt"] != peer["tls.crt"] and renewed["ca.crt"] == peer["ca.crt"]

    kubernetes.run("helm uninstall apus; kubectl wait pod/apus-0 --for=delete --timeout=2m")
    kubernetes.deploy("-f values.json --set tls.clients=none")
    assert kubernetes.run(f"kubectl exec apus-0 -- apusctl {login} get key") == "key\nvalue\n"


def test_moving_from_etcd_with_a_snapshot(kubernetes):
    kubernetes.run("""etcd --data-dir /var/lib/old --listen-client-urls http://127.0.0.1:3379 --advertise-client-urls http://127.0.0.1:3379 \
          --listen-peer-urls http://127.0.0.1:3380 2> etcd.log &
        old="etcdctl --endpoints=127.0.0.1:3379"
        until $old put greeting hello; do sleep 1; done
        for user in root app; do $old user add $user:old; $old user grant-role $user root; done
        $old auth enable
        $old --user root:old snapshot save old.db
        kill $!""")
    kubernetes.deploy("--set maintenance=true")
    kubernetes.run("kubectl exec apus-0 -- sh -c 'cat > /var/lib/apus/restored.db' < old.db")
    kubernetes.hosts.run(runnable(HELM, "restore-the-cluster")[-1])
    assert len(kubernetes.voters()) == 3
    assert kubernetes.run("kubectl exec apus-1 -- apusctl --user app:old get greeting") == "greeting\nhello\n"
    assert "authentication failed" in kubernetes.run("! kubectl exec apus-1 -- apusctl --user root:old get greeting")
