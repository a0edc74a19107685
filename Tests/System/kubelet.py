"""A substitute for the kubelet, the volume provisioner and cluster DNS, for the tests of the Helm chart.

    kubelet.py BUNDLE

It runs on an example host, and reaches the API server through `kubectl proxy`. It registers three nodes and runs their
pods with runc, all from the image in BUNDLE. Each pod has a network namespace and a new address. DNS is a hosts file that
follows the endpoint slices. Seccomp profiles and resource limits are not applied.
"""

import base64
import contextlib
import itertools
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request

NODES = ["node-a", "node-b", "node-c"]
# The host's address in the network of the pods.
GATEWAY = "10.244.0.1"
STATE = pathlib.Path("/var/lib/kubelet")
HOSTS = STATE / "hosts"
PERIOD = 0.5


def api(path, method="GET", body=None):
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    request = urllib.request.Request(f"http://127.0.0.1:8001{path}", body and json.dumps(body).encode(), {"Content-Type": kind}, method=method)
    with urllib.request.urlopen(request, timeout=60) as response:
        return json.load(response)


def shell(commands):
    subprocess.run(["sh", "-ec", commands], check=True)


def expand(text, variables):
    """Replaces $(NAME) and $$, as Kubernetes does in a container's args and env."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda found: variables.get(found[1], found[0]) if found[1] else "$", text)


class Probe:
    def __init__(self, settings, address, ports):
        self.settings, self.due, self.failures, self.passes = settings, 0, 0, not settings
        if settings:
            self.url = f"http://{address}:{ports[settings['httpGet']['port']]}{settings['httpGet']['path']}"

    def run(self):
        """Probes if that is due. Returns whether the probe has failed too often in a row."""
        if not self.settings or time.monotonic() < self.due:
            return False
        self.due = time.monotonic() + self.settings["periodSeconds"]
        try:
            urllib.request.urlopen(self.url, timeout=self.settings["timeoutSeconds"]).close()
            self.failures, self.passes = 0, True
        except OSError:
            self.failures += 1
        has_failed = self.failures >= self.settings["failureThreshold"]
        self.passes &= not has_failed
        return has_failed


class Pod:
    """Runs the single container of a pod until the pod is deleted."""

    def __init__(self, pod, number):
        self.metadata, self.spec = pod["metadata"], pod["spec"]
        (self.container,) = self.spec["containers"]
        self.name, self.network, self.address = self.metadata["name"], f"pod{number}", f"10.244.{number // 250}.{number % 250}"
        self.namespace = f"/api/v1/namespaces/{self.metadata['namespace']}"
        self.folder = STATE / self.network
        self.security = self.spec["securityContext"] | self.container["securityContext"]
        self.deleted = threading.Event()
        self.reported, self.projected = None, {}

    def run(self):
        shell(f"""ip netns add {self.network}
            ip link add {self.network} up master pods type veth peer name eth0 netns {self.network}
            ip -n {self.network} address add {self.address}/16 dev eth0
            ip -n {self.network} link set eth0 up
            ip -n {self.network} link set lo up""")
        self.folder.mkdir()
        while not self.deleted.is_set():
            try:
                (self.folder / "config.json").write_text(json.dumps(self.runtime_settings()))
            except urllib.error.HTTPError as error:
                print(f"{self.name} waits for {error.url}: {error}", flush=True)
            else:
                self.run_container()
            self.deleted.wait(2)
        shell(f"ip netns delete {self.network}")
        with contextlib.suppress(urllib.error.HTTPError):
            api(f"{self.namespace}/pods/{self.name}", "DELETE", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}})

    def run_container(self):
        with open(f"{self.name}.log", "ab") as log:
            process = subprocess.Popen(["runc", "run", "--bundle", self.folder, self.name], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        startup, liveness, readiness = (Probe(self.container.get(f"{kind}Probe"), self.address, ports) for kind in ("startup", "liveness", "readiness"))
        while not self.deleted.wait(PERIOD) and process.poll() is None:
            if (liveness if startup.passes else startup).run():
                break
            if startup.passes:
                readiness.run()
            self.report(startup.passes and readiness.passes)
            for volume in self.spec["volumes"]:
                with contextlib.suppress(urllib.error.HTTPError):
                    self.project(volume)
        self.report(False)
        subprocess.run(["runc", "kill", self.name, "TERM"], capture_output=True, check=False)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(self.spec["terminationGracePeriodSeconds"])
        subprocess.run(["runc", "delete", "--force", self.name], capture_output=True, check=False)
        print(f"{self.name} {'stopped' if self.deleted.is_set() else 'crashed'} with status {process.wait()}", flush=True)

    def report(self, is_ready):
        if is_ready != self.reported:
            self.reported = is_ready
            condition = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": time.strftime("%FT%TZ", time.gmtime())}
            status = {"phase": "Running", "podIP": self.address, "podIPs": [{"ip": self.address}], "conditions": [condition]}
            api(f"{self.namespace}/pods/{self.name}/status", "PATCH", {"status": status})

    def runtime_settings(self):
        settings = json.loads((STATE / "image/config.json").read_text())
        process, variables = settings["process"], self.variables()
        assert "command" not in self.container and self.security["capabilities"] == {"drop": ["ALL"]}
        process["args"] += [expand(argument, variables) for argument in self.container["args"]]
        process["env"] += [f"{name}={value}" for name, value in variables.items()]
        process |= {"terminal": False, "capabilities": {}, "noNewPrivileges": not self.security["allowPrivilegeEscalation"]}
        process["user"] = {"uid": self.security["runAsUser"], "gid": self.security["runAsGroup"], "additionalGids": [self.security["fsGroup"]]}
        settings["root"] = {"path": str(STATE / "image/rootfs"), "readonly": self.security["readOnlyRootFilesystem"]}
        settings["linux"]["cgroupsPath"] = f"apus-test-{self.metadata['uid']}"
        next(space for space in settings["linux"]["namespaces"] if space["type"] == "network")["path"] = f"/run/netns/{self.network}"
        volumes = {volume["name"]: self.prepare(volume) for volume in self.spec["volumes"]}
        mounts = [(mount["mountPath"], volumes[mount["name"]], mount.get("readOnly")) for mount in self.container["volumeMounts"]]
        settings["mounts"] += [{"destination": target, "type": "none", "source": str(source), "options": ["rbind", "ro" if is_read_only else "rw"]}
                               for target, source, is_read_only in [*mounts, ("/etc/hosts", HOSTS, True)]]
        return settings

    def field(self, reference):
        if annotation := re.fullmatch(r"metadata\.annotations\['(.*)'\]", reference["fieldPath"]):
            return self.metadata["annotations"][annotation[1]]
        return self.metadata[reference["fieldPath"].removeprefix("metadata.")]

    def secret(self, name):
        return {key: base64.b64decode(value) for key, value in api(f"{self.namespace}/secrets/{name}")["data"].items()}

    def variables(self):
        found = {}
        for source in self.container.get("envFrom", ()):
            found |= {name: value.decode() for name, value in self.secret(source["secretRef"]["name"]).items()}
        for each in self.container["env"]:
            found[each["name"]] = self.field(each["valueFrom"]["fieldRef"]) if "valueFrom" in each else expand(each["value"], found)
        return found

    def prepare(self, volume):
        """The directory of a volume. It belongs to root and to the pod's fsGroup."""
        folder = self.folder / volume["name"]
        if claim := volume.get("persistentVolumeClaim"):
            folder = STATE / api(f"{self.namespace}/persistentvolumeclaims/{claim['claimName']}")["spec"]["volumeName"]
        folder.mkdir(exist_ok=True)
        os.chown(folder, 0, self.security["fsGroup"])
        folder.chmod(0o2775)
        self.project(volume)
        return folder

    def project(self, volume):
        """Updates a projected volume now and then. Like the kubelet, it replaces all files at once through the link `..data`."""
        due, old = self.projected.get(volume["name"], (0, None))
        if "projected" not in volume or time.monotonic() < due:
            return
        files = {}
        for source in volume["projected"]["sources"]:
            if "downwardAPI" in source:
                files |= {item["path"]: self.field(item["fieldRef"]).encode() for item in source["downwardAPI"]["items"]}
            else:
                data = self.secret(source["secret"]["name"])
                files |= {item["path"]: data[item["key"]] for item in source["secret"].get("items", ())} or data
        self.projected[volume["name"]] = (time.monotonic() + 10, files)
        if files == old:
            return
        folder = self.folder / volume["name"]
        version = pathlib.Path(tempfile.mkdtemp(prefix="..", dir=folder))
        version.chmod(0o2755)
        for name, content in files.items():
            (version / name).write_bytes(content)
            (version / name).chmod(volume["projected"]["defaultMode"])
            with contextlib.suppress(FileExistsError):
                (folder / name).symlink_to(f"..data/{name}")
        (folder / "..next").symlink_to(version.name)
        (folder / "..next").rename(folder / "..data")


def register_nodes():
    for name in NODES:
        capacity = {"cpu": "4", "memory": "8Gi", "pods": "110"}
        api("/api/v1/nodes", "POST", {"metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}}, "status": {"capacity": capacity}})
        api(f"/api/v1/nodes/{name}", "PATCH", {"spec": {"taints": None}})


def provision_volumes():
    for claim in api("/api/v1/persistentvolumeclaims")["items"]:
        name, spec = f"volume-{claim['metadata']['uid']}", claim["spec"]
        if not (STATE / name).exists():
            (STATE / name).mkdir()
            api("/api/v1/persistentvolumes", "POST", {"metadata": {"name": name}, "spec": {
                "capacity": spec["resources"]["requests"], "accessModes": spec["accessModes"], "hostPath": {"path": str(STATE / name)},
                "claimRef": {key: claim["metadata"][key] for key in ("namespace", "name", "uid")}}})


def publish_names():
    """Without kube-proxy, the name of a Service stands for its ready pods."""
    lines = ["127.0.0.1 localhost\n", f"{GATEWAY} s3.example.com\n"]
    for each in api("/apis/discovery.k8s.io/v1/endpointslices")["items"]:
        service = f"{each['metadata']['labels']['kubernetes.io/service-name']}.{each['metadata']['namespace']}.svc"
        for endpoint in each["endpoints"] or ():
            if endpoint["conditions"]["ready"]:
                name = f"{endpoint['hostname']}.{service}" if "hostname" in endpoint else service
                lines.append(f"{endpoint['addresses'][0]} {name}.cluster.local {name}\n")
    # In place, because the pods have mounted this file.
    with open(HOSTS, "r+") as hosts:
        hosts.write("".join(lines))
        hosts.truncate()


def main(bundle):
    STATE.mkdir()
    HOSTS.touch()
    shell(f"cp -a {bundle} {STATE}/image; mount --bind {HOSTS} /etc/hosts")
    register_nodes()
    pods, numbers = {}, itertools.count(2)
    while True:
        provision_volumes()
        publish_names()
        for pod in api("/api/v1/pods")["items"]:
            uid = pod["metadata"]["uid"]
            if uid not in pods and "nodeName" in pod["spec"]:
                pods[uid] = Pod(pod, next(numbers))
                threading.Thread(target=pods[uid].run).start()
            if uid in pods and "deletionTimestamp" in pod["metadata"]:
                pods[uid].deleted.set()
        time.sleep(PERIOD)


if __name__ == "__main__":
    main(sys.argv[1])
