"""What the Helm chart renders, and which values it refuses. test_kubernetes.py runs the chart."""

import base64
import json
import re
import subprocess

import pytest
import yaml
from kit import PROGRAMS, ROOT, programs

CHART = ROOT / "packaging/helm/apus"
S3 = {"to": "s3://bucket/$(POD_NAME)", "retention": "30d", "snapshotInterval": "1h", "interval": "10s", "encryptionKeySecret": "key",
      "s3": {"endpoint": "https://s3.example.com", "region": "north", "addressing": "path", "kmsKeyID": "alias/backup",
             "caSecret": "ca", "webIdentity": {"roleARN": "arn:role"}}}
EVERYTHING = {
    "replicaCount": 3, "shrinkFrom": 5, "backup": S3, "tls": {"issuer": "cert-manager", "dnsNames": ["store.example.com"]},
    "auth": {"users": [{"name": "alice", "certificateSecret": "alice", "passwordSecret": "password"}]},
    "monitoring": {"serviceMonitor": True, "alerts": True, "labels": {"release": "prometheus"}}, "antiAffinity": "required",
    "image": {"pullSecrets": ["registry"]}, "nodeSelector": {"disk": "fast"}, "podSecurityContext": {"runAsUser": None},
}


@pytest.fixture(scope="module")
def helm():
    program = programs.find("helm")
    return lambda *arguments, values: subprocess.run([program, *arguments, CHART, "--namespace=space", "--values=-"],
                                                     input=json.dumps(values), capture_output=True, text=True, check=False)


@pytest.fixture
def render(helm):
    def resources(values):
        done = helm("template", "apus", values=values)
        assert done.returncode == 0, done.stderr
        return {f"{each['kind']}/{each['metadata']['name']}": each for each in yaml.safe_load_all(done.stdout) if each}
    return resources


def pod(resources):
    return resources["StatefulSet/apus"]["spec"]["template"]


def variables(resources):
    return {each["name"]: each.get("value") for each in pod(resources)["spec"]["containers"][0]["env"]}


@pytest.mark.parametrize("values", [{}, EVERYTHING, {"maintenance": True}], ids=["defaults", "everything", "maintenance"])
def test_lint(helm, values):
    done = helm("lint", "--strict", values=values)
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_production_values_match_the_packaged_settings(render):
    resources = render(yaml.safe_load((CHART / "values-production.yaml").read_text()))
    packaged = dict(re.findall(r"^(ETCD_\w+)=(.*)", (ROOT / "packaging/production/settings").read_text(), re.MULTILINE))
    flags = (each.removeprefix("--").partition("=") for each in pod(resources)["spec"]["containers"][0]["args"])
    rendered = variables(resources) | {f"ETCD_{name.upper().replace('-', '_')}": value for name, _, value in flags}
    assert packaged.keys() <= rendered.keys()
    # Paths and addresses differ in a pod.
    assert {name: value for name, value in packaged.items() if "/" not in value}.items() <= rendered.items()
    assert resources["StatefulSet/apus"]["spec"]["replicas"] == 3 and "PrometheusRule/apus" in resources


def test_a_new_token_replaces_that_of_the_chart(render):
    assert variables(render({}))["ETCD_INITIAL_CLUSTER_TOKEN"] == "apus-headless.space.svc.cluster.local"
    resources = render({"flags": {"initial-cluster-token": "second"}})
    assert "ETCD_INITIAL_CLUSTER_TOKEN" not in variables(resources)
    assert "--initial-cluster-token=second" in pod(resources)["spec"]["containers"][0]["args"]


def test_an_own_issuer_replaces_only_its_ca(render):
    resources = render({"tls": {"issuer": "cert-manager", "clientIssuerRef": {"name": "company", "kind": "ClusterIssuer"}}})
    issuers = {each["spec"]["secretName"]: each["spec"]["issuerRef"]["name"] for each in resources.values() if each["kind"] == "Certificate"}
    assert issuers == {"apus-server": "company", "apus-root": "company", "apus-peer": "apus-peer-ca", "apus-peer-ca": "apus-self-signed"}


def test_only_members_reach_the_peer_port(render):
    shop = {"podSelector": {"matchLabels": {"app": "shop"}}}
    resources = render({"networkPolicy": {"enabled": True, "clients": [shop]}})
    sources = {tuple(each["port"] for each in rule["ports"]): rule["from"] for rule in resources["NetworkPolicy/apus"]["spec"]["ingress"]}
    members = {"podSelector": resources["StatefulSet/apus"]["spec"]["selector"]}
    assert sources == {(2379, 2380, 2381): [members], (2379,): [shop], (2381,): [{"podSelector": {}}]}


def test_alerts_follow_the_name_of_the_job(render):
    resources = render({"monitoring": {"serviceMonitor": True, "alerts": True, "job": "my-etcd"}})
    assert resources["ServiceMonitor/apus"]["spec"]["endpoints"][0]["relabelings"][0]["replacement"] == "my-etcd"
    assert set(re.findall(r'job=~?"(.*?)"', str(resources["PrometheusRule/apus"]))) == {"my-etcd"}


def test_the_server_has_every_setting(render):
    """It would only warn about an unknown variable."""
    usage = subprocess.run([PROGRAMS["apus"], "--help"], capture_output=True, text=True, check=False)
    flags = set(re.findall(r"--([a-z0-9-]+)", usage.stdout + usage.stderr))
    settings = {name[5:].lower().replace("_", "-") for name in variables(render(EVERYTHING)) if name.startswith("ETCD_")}
    assert "backup-key-file" in settings and settings - flags == set()


def test_every_file_that_a_setting_names_is_mounted(render):
    resources = render(EVERYTHING)
    mounts = {mount["mountPath"] for mount in pod(resources)["spec"]["containers"][0]["volumeMounts"]}
    assert {value.rpartition("/")[0] for value in variables(resources).values() if value and value.startswith("/etc/")} <= mounts


def test_only_surplus_pods_leave(render):
    resources = render({"replicaCount": 3, "shrinkFrom": 5})
    assert variables(resources)["ETCD_LEAVING_MEMBERS"] == "apus-3,apus-4"
    spec = resources["StatefulSet/apus"]["spec"]
    assert (spec["replicas"], spec["updateStrategy"]["rollingUpdate"]["partition"]) == (5, 3)


def test_texts_and_numbers_arrive_unchanged(render):
    name = 'no: "é"\n{{ x }} #'
    resources = render({"flags": {"quota-backend-bytes": 8589934592, "enable-ui": False, "log-outputs": "$(POD_NAME)"}, "backup": S3,
                        "auth": {"users": [{"name": name, "roles": ["010"], "certificateSecret": "1e3"}], "roles": [{"name": "010"}]}})
    # Kubernetes turns $$ into $.
    assert pod(resources)["spec"]["containers"][0]["args"] == ["apus", "--enable-ui=false", "--log-outputs=$$(POD_NAME)", "--quota-backend-bytes=8589934592"]
    assert variables(resources)["ETCD_BACKUP_TO"] == "s3://bucket/$$(POD_NAME)"
    assert json.loads(pod(resources)["metadata"]["annotations"]["apus/auth-file"])["users"][1] == {"name": name, "roles": ["010"]}
    assert name.encode() in base64.b64decode("".join(base64.b64decode(resources["Secret/1e3"]["data"]["tls.crt"]).decode().splitlines()[1:-1]))


def test_a_client_certificate_is_no_peer_certificate(render):
    resources = render({})
    peer, server, root = (resources[f"Secret/apus-{name}"]["data"]["ca.crt"] for name in ("peer", "server", "root"))
    assert peer != server == root


def test_each_issuer_provides_the_same_secrets(render):
    by_helm = {name.removeprefix("Secret/") for name in render(EVERYTHING | {"tls": {"issuer": "helm"}}) if name.startswith("Secret/")}
    assert by_helm == {each["spec"]["secretName"] for each in render(EVERYTHING).values() if each["kind"] == "Certificate"}
    assert not [name for name in render({"tls": {"issuer": "existing"}}) if name.startswith(("Secret/", "Certificate/"))]


def test_alerts_cover_only_this_release(render):
    groups = render(EVERYTHING)["PrometheusRule/apus"]["spec"]["groups"]
    selectors = {selector for group in groups for rule in group["rules"] for selector in re.findall(r"\{.*?\}", rule["expr"])}
    assert selectors == {'{job="apus-headless", namespace="space"}'}


@pytest.mark.parametrize("values, message", [
    ({"replicas": 3}, "replicas"),
    ({"replicaCount": 0}, "replicaCount"),
    ({"fullnameOverride": "1st"}, "set fullnameOverride"),
    ({"maintenance": True, "shrinkFrom": 5}, "cannot leave during maintenance"),
    ({"tls": {"clients": "none"}}, "root needs a password"),
    ({"auth": {"enabled": False, "users": [{"name": "a"}]}}, "need auth.enabled=true"),
    ({"auth": {"users": [{"name": "a"}, {"name": "a"}]}}, "twice"),
    ({"auth": {"users": [{"name": "a", "roles": ["b"]}]}}, "not in auth.roles"),
    ({"auth": {"users": [{"name": "a", "certificateSecret": "apus-peer"}]}}, "a name of its own"),
    ({"backup": {"to": "file:///backup"}}, "set backup.claimName"),
    ({"backup": {"to": "file:///tmp", "claimName": "a"}}, "file:///tmp"),
    ({"auth": {"disabledInCluster": True}}, "set auth.disabledInCluster=false"),
    ({"tls": {"clientIssuerRef": {"name": "a"}}}, "need tls.issuer=cert-manager"),
    ({"tls": {"issuer": "cert-manager", "clientIssuerRef": {"name": "a"}, "peerIssuerRef": {"name": "a", "kind": "Issuer"}}}, "any client could join"),
    ({"extraEnv": [{"name": "ETCD_FORCE_NEW_CLUSTER", "value": "true"}]}, "belong in flags"),
    ({"extraVolumes": [{"name": "data"}]}, "rename it"),
    ({"extraVolumeMounts": [{"name": "a", "mountPath": "/var/lib/apus/data/"}]}, "would hide"),
    ({"flags": {"data-dir": "/tmp"}}, "would replace a setting"),
    ({"flags": {"force-new-cluster": True}}, "a cluster of its own"),
])
def test_mistakes_are_refused(helm, values, message):
    done = helm("template", "apus", values=values)
    assert done.returncode != 0 and message in done.stderr
