"""Runs an unpacked image with runc."""

import json
import shutil
import subprocess
import uuid

from kit import crashes, until

# What Docker and containerd leave to a container unless it is told otherwise, and hand to none but root.
RIGHTS = """CAP_AUDIT_WRITE CAP_CHOWN CAP_DAC_OVERRIDE CAP_FOWNER CAP_FSETID CAP_KILL CAP_MKNOD CAP_NET_BIND_SERVICE
    CAP_NET_RAW CAP_SETFCAP CAP_SETGID CAP_SETPCAP CAP_SETUID CAP_SYS_CHROOT"""


class Container:
    """One container, from an unpacked image of its own."""

    def __init__(self, image, folder, command=(), variables=None, mounts=None, restricted=False):
        self.name = f"apus-test-{uuid.uuid4().hex[:8]}"
        self.bundle = folder / self.name
        subprocess.run(["cp", "-a", image / "bundle", self.bundle], check=True)
        settings = json.loads((self.bundle / "config.json").read_text())
        process = settings["process"]
        process |= {"terminal": False, "noNewPrivileges": restricted}
        process["args"] = process["args"][:1] + list(command)
        process["env"] += [f"{name}={value}" for name, value in (variables or {}).items()]
        process["capabilities"] = {"bounding": [] if restricted else RIGHTS.split()}
        settings["root"]["readonly"] = restricted
        settings["mounts"] += [
            {"destination": target, "type": "none", "source": str(source), "options": ["rbind", "rw"]}
            for target, source in (mounts or {}).items()]
        self.user = process["user"]["uid"]
        self.settings = settings

    def entry(self, *command):
        """Replaces the entry point, as `command` of a pod does."""
        self.settings["process"]["args"] = list(command)
        return self

    def join(self, other):
        """Gives it the network of another one, which runs."""
        state = other.running()
        network = next(space for space in self.settings["linux"]["namespaces"] if space["type"] == "network")
        network["path"] = f"/proc/{state['pid']}/ns/net"

    def running(self):
        """Its state, once the runtime has started it."""
        def started():
            done = subprocess.run(["runc", "state", self.name], capture_output=True, check=False)
            return done.returncode == 0 and (state := json.loads(done.stdout))["status"] == "running" and state

        return until(started, 30, f"start of {self.name}", details=(self.bundle / "log").read_text)

    def __enter__(self):
        (self.bundle / "config.json").write_text(json.dumps(self.settings))
        self.log = open(self.bundle / "log", "wb")
        self.process = subprocess.Popen(["runc", "run", "--bundle", self.bundle, self.name], stdout=self.log,
                                        stderr=subprocess.STDOUT, stdin=subprocess.DEVNULL)
        return self

    def __exit__(self, *_):
        if self.process.poll() is None:
            subprocess.run(["runc", "kill", self.name, "KILL"], capture_output=True, check=False)
            self.process.wait(20)
        subprocess.run(["runc", "delete", "--force", self.name], capture_output=True, check=False)
        self.log.close()
        shutil.rmtree(self.bundle / "rootfs")
        crashes.check(self.name, self.told(), self.process)

    def run(self, *command):
        return subprocess.run(["runc", "exec", self.name, *command], capture_output=True, text=True, timeout=60, check=False)

    def eventually(self, *command):
        """What a command prints as soon as it succeeds."""
        def success():
            done = self.run(*command)
            assert done.returncode == 0 or self.process.poll() is None, done.stderr + self.told()
            return done.returncode == 0 and done

        return until(success, 60, f"success of {command}", interval=0.2, details=lambda: self.run(*command).stderr + self.told()).stdout

    def told(self):
        return (self.bundle / "log").read_text()

    def stop(self):
        subprocess.run(["runc", "kill", self.name, "TERM"], check=True)
        return self.process.wait(30)
