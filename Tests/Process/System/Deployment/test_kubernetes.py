"""The pages about Kubernetes and the Helm chart, run on the example hosts with a real control plane and kubelet."""

import base64
import contextlib
import json
import re
import shutil
import sys
import time

import pytest
from kit import ROOT, example_hosts, programs, until
from kit.certificates import Authority

from . import guides
from .manual import blocks, runnable

HELM, RECOVERY = ROOT / "docs/deploy/helm.md", ROOT / "docs/operate/kubernetes-recovery.md"
pytestmark = [pytest.mark.extended, pytest.mark.skipif(not example_hosts.available(), reason="namespaces need root")]

NODE = ROOT / "Tests/Process/System/Deployment/kubernetes_node.sh"
# The host's address in the network of the pods.
GATEWAY = "10.244.0.1"
UPGRADE = "helm upgrade --install apus packaging/helm/apus --reuse-values"
# For tests that are not about DNS, so that a pod restarts in 15 s and not in 45 s.
short_dns_cache = pytest.mark.parametrize("kubernetes", [1], indirect=True, ids=[""])
S3_SERVER = f"""
export AWS_ACCESS_KEY_ID=tester AWS_SECRET_ACCESS_KEY=not-a-secret
mkdir -p /var/lib/s3/backups
MINIO_ROOT_USER=$AWS_ACCESS_KEY_ID MINIO_ROOT_PASSWORD=$AWS_SECRET_ACCESS_KEY MINIO_UPDATE=off MINIO_BROWSER=off \
  minio server /var/lib/s3 --address {GATEWAY}:9000 --certs-dir s3 > minio.log 2>&1 &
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
            for log in sorted([*hosts.work.glob("*.log"), *hosts.work.glob("pods/*/*/*.log")]):
                print(f"--- {log.relative_to(hosts.work)}", *log.read_text(errors="replace").splitlines()[-25:], sep="\n")


def wait_for_backup(host, metrics="curl -fs http://127.0.0.1:2379/metrics"):
    """A reader of the page is slower than the backup, but the test may be faster."""
    until(lambda: {"apus_backup_restorable 1", "apus_backup_lag_seconds 0"} <= set(host.run(f"{metrics} | grep ^apus_backup").splitlines()), 120, "backup")


def test_the_recovery_walk_through(tmp_path):
    with hosts_with_logs(tmp_path) as hosts:
        install(hosts["n1"], "kube-apiserver", "kubectl")

        def run(*sections):
            for block in runnable(RECOVERY, *sections):
                hosts.run(block)

        def objects():
            listed = json.loads(hosts["n1"].run("kubectl -n shop get deployments,services,configmaps,secrets -o json").rpartition("<done")[0])
            for each in listed["items"]:
                del each["metadata"]["resourceVersion"]
            return listed["items"]

        hosts.run(*guides.prerequisites(RECOVERY))
        run("start-an-api-server")
        before = objects()
        run("make-the-mistake")
        assert len(before) == 4 and objects() == []
        assert "has been compacted" in hosts["n1"].run("! apusctl get --rev=2 key")

        run("find-the-deletion")
        first_deletion = int(re.search(r"Z +(\d+) .* delete ", hosts["n1"].output())[1])
        hosts["n1"].run(f"REVISION={first_deletion - 1}")
        run("undo-it")
        assert objects() == before

        run("lose-all-members", "restore-the-cluster")
        assert [each["metadata"]["uid"] for each in objects() if each["metadata"]["name"] != "last"] == [each["metadata"]["uid"] for each in before]
        wait_for_backup(hosts["n1"])
        assert hosts["n1"].run("apusutl backup list $BACKUP -w json").count('"history"') == 2


def test_two_api_servers_share_a_cluster(tmp_path):
    with hosts_with_logs(tmp_path) as hosts:
        host = hosts["n1"]
        install(host, "kube-apiserver", "kubectl")

        def run(page, *sections):
            for block in runnable(ROOT / "docs" / page, *sections):
                hosts.run(block)

        run("deploy/tls.md", "create-certificates", "install-the-certificates", "start-with-https-urls")
        run("operate/shared-cluster.md", "create-the-tenants", "start-the-api-servers")
        host.run("""(i=0; until [ -e stop ]; do kubectl --context blue create configmap probe-$((++i)) || exit 1; sleep 0.5; done) > probes.log 2>&1 &
            prober=$!""")
        run("operate/shared-cluster.md", "fill-one-tenant", "find-the-cause")
        # With no byte to spare, this deletion needs three updates.
        host.run("""apusctl quota set /red/ --bytes 1MB
            red="kubectl --context red -n reports"
            $red patch configmap report-1 -p '{"metadata": {"finalizers": ["example.com/hold"]}}'
            $red delete configmap report-1 --wait=false
            $red patch configmap report-1 -p '{"metadata": {"finalizers": null}}'""")
        run("operate/shared-cluster.md", "clean-up")
        host.run("touch stop; wait $prober")
        assert "probe-1 created" in (hosts.work / "probes.log").read_text()
        assert not re.search("quota of prefix|permission denied", (hosts.work / "blue.log").read_text())


class Kubernetes:
    """A control plane and one node, both on the host n1."""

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
        self.run(f"{UPGRADE} {options}; kubectl rollout status statefulset/apus")

    def refusal(self, options):
        return self.run(f"! {UPGRADE} {options}")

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

    @contextlib.contextmanager
    def writing(self, may_fail=False):
        """Runs a client that never retries. Every member must have the acknowledged writes afterwards."""
        self.client("apus-root")
        self.run(f"""rm -f writing
            PYTHONPATH={ROOT}/Tests/Process {sys.executable} {NODE.with_name("steady_writer.py")} apus.$NAMESPACE.svc:2379 apus-root > writes.json &
            writer=$!
            until [ -e writing ]; do kill -0 $writer; sleep 0.2; done""")
        yield
        self.run("rm writing; wait $writer")
        writes = json.loads((self.work / "writes.json").read_text())
        print(f"{len(writes['acknowledged'])} writes, {len(writes['failed'])} failed, the slowest took {writes['slowest']:.2f} s")
        assert len(writes["acknowledged"]) > 10 and (may_fail or writes["failed"] == [])
        for pod in self.voters():
            assert set(writes["acknowledged"]) <= set(self.run(f"kubectl exec {pod} -- apusctl get --prefix --keys-only /written/").split())

    def wait_for(self, command, text):
        until(lambda: text in self.run(f"sleep 1; {command} || true"), 180, text)


@pytest.fixture
def kubernetes(request, image, tmp_path):
    """The parameter is the time in seconds for which DNS caches, by default that of kubeadm."""
    cache = getattr(request, "param", 30)
    programs.install_packages("containerd", "containernetworking-plugins", "iptables")
    with hosts_with_logs(tmp_path) as hosts:
        host = hosts["n1"]
        install(host, "coredns", "helm", "kube-apiserver", "kube-controller-manager", "kube-proxy", "kube-scheduler", "kubectl", "kubelet")
        shutil.copytree(ROOT / "packaging/helm", hosts.work / "packaging/helm")
        host.run(f"sed -i 's/^dnsCacheSeconds: 30/dnsCacheSeconds: {cache}/' packaging/helm/apus/values.yaml")
        host.run("apus --data-dir /var/lib/control-plane 2> control-plane.log &")
        api_server = runnable(RECOVERY, "start-an-api-server")[0].text
        host.run(re.sub(r"--etcd-servers=\S+", "--etcd-servers=http://127.0.0.1:2379 --kubelet-preferred-address-types=InternalIP", api_server))
        host.run(f"NAMESPACE=default LAYOUT={image}/layout VERSION=$({ROOT}/packaging/version) GATEWAY={GATEWAY} DNS_CACHE={cache}; . {NODE}")
        yield Kubernetes(hosts)
        assert "restarting failed container" not in host.run("kubectl get events --all-namespaces")


def test_the_restore_of_a_static_pod(kubernetes):
    """One node, with the mounts and the TLS flags of kubeadm's manifest."""
    Authority(kubernetes.work / "pki").sign("server", names="IP:10.0.1.10")
    client, peer = "https://10.0.1.10:2379", "https://10.0.1.10:2380"
    tls = ("cert-file=/pki/server.pem", "key-file=/pki/server.key", "trusted-ca-file=/pki/ca.pem", "client-cert-auth")
    command = ["etcd", "--name=n1", "--data-dir=/var/lib/etcd", f"--listen-client-urls={client}", f"--advertise-client-urls={client}",
               f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=n1={peer}",
               *(f"--{port}{flag}" for port in ("", "peer-") for flag in tls)]
    container = {"name": "etcd", "image": kubernetes.run("echo apus:$VERSION").strip(), "command": command,
                 "volumeMounts": [{"name": "data", "mountPath": "/var/lib/etcd"}, {"name": "pki", "mountPath": "/pki"}]}
    volumes = [{"name": "data", "hostPath": {"path": "/var/lib/etcd"}}, {"name": "pki", "hostPath": {"path": "/run/work/pki"}}]
    (kubernetes.work / "etcd.yaml").write_text(json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "etcd"},
                                                           "spec": {"hostNetwork": True, "containers": [container], "volumes": volumes}}))
    ctl = f"etcdctl --endpoints={client} --cacert=pki/ca.pem --cert=pki/server.pem --key=pki/server.key"
    kubernetes.run("chown root: /var/lib/etcd; cp etcd.yaml /etc/kubernetes/manifests")
    kubernetes.wait_for(f"{ctl} put key saved", "OK")
    kubernetes.run(f"{ctl} snapshot save backup.db; {ctl} put key later")

    stop, restore = (block.text for block in blocks(ROOT / "docs/deploy/kubernetes.md") if block.section == "restore-the-static-pod")
    kubernetes.run(stop)
    until(lambda: "RUNNING" not in kubernetes.run("sleep 1; ctr -n k8s.io task list"), 120, "end of the pod")
    kubernetes.run(re.sub(r",n2=\S+", "", restore))
    kubernetes.run("mv /etc/kubernetes/stopped/* /etc/kubernetes/manifests")
    kubernetes.wait_for(f"{ctl} get key", "saved")
    assert json.loads(kubernetes.run(f"{ctl} put key new -w json"))["header"]["revision"] > 1_000_000_000


def test_an_upgrade_while_dns_returns_old_addresses(kubernetes):
    kubernetes.deploy("")
    with kubernetes.writing():
        kubernetes.deploy("--set flags.auto-compaction-retention=1h")


@short_dns_cache
def test_no_rollout_costs_the_quorum(kubernetes):
    kubernetes.run(f"{UPGRADE} --set image.repository=registry.example.com/wrong")
    kubernetes.wait_for("kubectl get pod apus-0", "ImagePull")
    kubernetes.run(re.search("`(.*)`", kubernetes.refusal("--set image.repository=apus"))[1])
    kubernetes.deploy("--set image.repository=apus")
    with kubernetes.writing():
        kubernetes.run("kubectl cordon node; kubectl delete pod apus-0")
        kubernetes.wait_for("kubectl get pod apus-0", "Pending")
        force = re.search(r"apus-0 is not ready.*(forceRollout=\d+)", kubernetes.refusal("--set podLabels.a=b"))[1]
        # Like a rollback or a restart with kubectl, this passes no check.
        kubernetes.run(f"{UPGRADE} --set podLabels.a=b,{force}")
        kubernetes.wait_for("kubectl logs apus-2", "this pod stops when")
        time.sleep(30)  # the usual grace period
        assert "deletionTimestamp" in kubernetes.get("pod apus-2")["metadata"]
        kubernetes.run("kubectl uncordon node; kubectl rollout status statefulset/apus")

        kubernetes.run(f"{UPGRADE} --set image.repository=registry.example.com/wrong")
        kubernetes.wait_for("kubectl get pod apus-2", "ImagePull")
        kubernetes.deploy("--set image.repository=apus")

        kubernetes.run("kubectl delete pod apus-0 apus-1; kubectl rollout status statefulset/apus")
    # Neither a member that hangs nor one that the quorum needs may use up the long grace period.
    kubernetes.run("kubectl exec apus-0 -- sh -c 'kill -STOP $(pidof apus)'")
    kubernetes.run("kubectl cordon node; kubectl delete pod apus-0 --timeout=2m; helm uninstall apus")
    kubernetes.wait_for("kubectl get pods", "No resources")


@short_dns_cache
def test_a_changed_value_works_or_is_refused(kubernetes):
    (kubernetes.work / "extras.json").write_text(json.dumps({
        "extraEnv": [{"name": "FOLDER", "value": "/extra"}], "extraVolumes": [{"name": "extra", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "extra", "mountPath": "/extra"}], "networkPolicy": {"enabled": True}, "monitoring": {"dashboard": True}}))
    kubernetes.deploy("-f extras.json --set replicaCount=1,storage.size=1.5Gi")
    kubernetes.run("kubectl exec apus-0 -- sh -ec 'touch $FOLDER/file; apusctl put key value'")
    for value, advice in {"auth.enabled=false,storage.size=2Gi": "apusctl auth disable",
                          "auth.enabled=false,auth.disabledInCluster=true,tls.clients=none": "a second upgrade",
                          "storage.size=2Gi": "--cascade=orphan",
                          "storage.className=fast": "--cascade=orphan", "fullnameOverride=other": "fullnameOverride=apus",
                          "clusterDomain=other": "keep clusterDomain", "tls.issuer=existing": "maintenance=true"}.items():
        assert advice in kubernetes.refusal(f"--set {value}")
    pod = kubernetes.get("pod apus-0")["metadata"]["uid"]
    kubernetes.follow("grow-the-volumes")
    assert kubernetes.get("pod apus-0")["metadata"]["uid"] == pod
    assert kubernetes.get("pvc data-apus-0")["spec"]["resources"]["requests"] == {"storage": "16Gi"}

    kubernetes.follow("add-users", "change-values")
    assert kubernetes.run("etcdctl --endpoints=apus-0.apus-headless.default.svc:2379 get key") == "key\nvalue\n"
    kubernetes.run("kubectl create secret generic password --from-literal=password=secret")
    kubernetes.deploy("--set auth.enabled=true,auth.disabledInCluster=false,auth.rootPasswordSecret=password")
    assert "user name is empty" in kubernetes.run("! kubectl exec apus-0 -- apusctl get key")
    assert kubernetes.run("kubectl exec apus-0 -- apusctl --user root:secret get key") == "key\nvalue\n"


@short_dns_cache
def test_the_helm_page(kubernetes):
    kubernetes.follow("install", "add-users")
    kubernetes.run("NAMESPACE=apus")
    until(lambda: kubernetes.get("pdb apus")["status"]["disruptionsAllowed"] == 1, 60, "budget of one pod")
    shop = kubernetes.client("shop-tls")
    assert kubernetes.run(f"{shop} put /shop/apple 3") == "OK\n"
    assert "permission denied" in kubernetes.run(f"! {shop} get greeting")
    on_metrics_port = """curl -s -o /dev/null -w '%{http_code}' -d '{"key": "AA=="}' http://apus-headless.apus.svc:2381/v3/kv/range"""
    assert kubernetes.run(on_metrics_port) == "404"
    founders = kubernetes.voters()

    with kubernetes.writing():
        growing, shrinking = runnable(HELM, "scale")
        kubernetes.hosts.run(growing)
        assert len(kubernetes.voters()) == 5
        assert "upgrade with shrinkFrom=5 first" in kubernetes.refusal("--set replicaCount=3")
        kubernetes.hosts.run(shrinking)
        assert kubernetes.voters() == founders

        kubernetes.run("POD=apus-1")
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


@short_dns_cache
def test_scaling_loses_no_acknowledged_write(kubernetes):
    kubernetes.deploy("--set replicaCount=1")
    # A cluster of one or two is unavailable while a pod restarts. The last step reuses the volumes of members that have left.
    with kubernetes.writing(may_fail=True):
        for old, new in ((1, 3), (3, 1), (1, 3)):
            if new < old:
                kubernetes.deploy(f"--set replicaCount={new},shrinkFrom={old}")
                assert len(kubernetes.voters()) == new
            kubernetes.deploy(f"--set replicaCount={new},shrinkFrom=0")
            assert len(kubernetes.voters()) == new


@short_dns_cache
def test_a_pod_that_cannot_start_is_deleted_only_by_force(kubernetes):
    kubernetes.deploy("--set antiAffinity=required,replicaCount=1")
    kubernetes.run(f"{UPGRADE} --set replicaCount=2")
    kubernetes.wait_for("kubectl get pod apus-1 -o json", "anti-affinity")
    kubernetes.run(f"{UPGRADE} --set replicaCount=1,shrinkFrom=2")
    assert "still leaving" in kubernetes.refusal("--set shrinkFrom=0")
    kubernetes.deploy("--set shrinkFrom=0,forceShrink=true")
    assert len(kubernetes.voters()) == 1


@short_dns_cache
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


@short_dns_cache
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
    kubernetes.run("kubectl cp old.db apus-0:/var/lib/apus/restored.db")
    kubernetes.hosts.run(runnable(HELM, "restore-the-cluster")[-1])
    assert len(kubernetes.voters()) == 3
    assert kubernetes.run("kubectl exec apus-1 -- apusctl --user app:old get greeting") == "greeting\nhello\n"
    assert "authentication failed" in kubernetes.run("! kubectl exec apus-1 -- apusctl --user root:old get greeting")
