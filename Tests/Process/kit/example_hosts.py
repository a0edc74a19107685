"""The example hosts of the manual, as Linux namespaces on a private network that reaches nothing else.

Each host is one long-lived shell with its own address, /etc, /run and /var/lib. The hosts share a working
directory, which stands for copying files between them and looks like a checkout after scripts/build.
"""

import re
import shutil
import subprocess
import sys

from . import crashes
from .paths import BUILD, ETCD_BIN, ROOT, UNPACKED
from .waiting import until

ADDRESSES = {f"n{number}": f"10.0.1.{9 + number}" for number in range(1, 8)}
# The shell is the first process of its PID namespace, so everything that it starts ends with it.
ISOLATED = ["unshare", "--net", "--mount", "--uts", "--ipc", "--pid", "--fork", "--kill-child", "--mount-proc"]

# The service users cannot reach the programs in a checkout under a home directory, so these are mounted elsewhere.
INSTALL = """
mount -t tmpfs run /run
mkdir /run/etc /run/overlay /run/apus /run/etcd /run/bin /run/work
mount -t overlay etc -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/overlay /etc
mkdir -p /run/share/apus /run/share-overlay
cp -r {root}/packaging/production /run/share/apus
mount -t overlay share -o lowerdir=/usr/share,upperdir=/run/share,workdir=/run/share-overlay /usr/share
mount --bind {build} /run/apus
mount --bind {etcd} /run/etcd
mount --bind {work} /run/work
touch /run/journal
mount --bind {journal} /run/journal
mount -t tmpfs data /var/lib
mount -t tmpfs tmp /var/tmp
cd /run/work
printf '#!/bin/sh\\nexec {python} {root}/Tests/Process/kit/systemctl.py "$@"\\n' > /run/bin/systemctl
chmod +x /run/bin/systemctl
for user in apus etcd; do
  getent passwd $user || useradd --system --no-log-init $user
  install -d -m 700 -o $user -g $user /var/lib/$user
  touch /etc/default/$user
done
ip link set lo up
hostname $NAME
"""

FAILED = "<failed>"
# A reader's shell goes on after a failure, so this only records it. The trap misses a chain of && that stops early, but its status shows that.
PASTED = """set +e; trap 'echo "{failed}"' ERR
{text}[ $? = 0 ]; trap - ERR; set -e"""


def available():
    return subprocess.run([*ISOLATED, "true"], capture_output=True, check=False).returncode == 0


class Shell:
    """A shell in new namespaces. Outside the blocks of a page, it exits at the first command that fails."""

    def __init__(self, log, environment, enter=ISOLATED):
        self.log, self.commands, self.offset = log, 0, 0
        self.timeout = 120
        with open(log, "wb") as output:
            self.process = subprocess.Popen([*enter, "bash", "-eu", "-o", "pipefail"], stdin=subprocess.PIPE, stdout=output,
                                            stderr=output, text=True, env={"PATH": f"/usr/sbin:/usr/bin:/sbin:/bin:{UNPACKED}"} | environment)
        self.run("true")
        self.network = f"/proc/{self.process.pid}/ns/net"

    def output(self):
        """What has been printed since the last commands were sent."""
        return self.log.read_bytes()[self.offset:].decode(errors="replace")

    def send(self, text):
        self.commands += 1
        self.offset = self.log.stat().st_size
        self.process.stdin.write(f"{{\n{text}\n}} </dev/null\necho '<done {self.commands}>'\n")
        self.process.stdin.flush()

    def wait(self, awaited=None):
        """Returns the output once the commands have finished, or have printed the awaited text."""
        awaited = awaited or f"<done {self.commands}>"
        until(lambda: awaited in self.output() or self.process.poll() is not None, self.timeout, repr(awaited))
        assert awaited in self.output(), f"a command failed:\n{self.output()}"
        return self.output()

    def run(self, text):
        self.send(text)
        return self.wait()

    def close(self):
        self.process.kill()
        self.process.wait()


class Hosts:
    """Creates each host when it is first used."""

    def __init__(self, folder):
        self.folder, self.shells = folder, {}
        self.work = folder / "work"
        (self.work / "scripts").mkdir(parents=True)
        (self.work / ".build").mkdir()
        (self.work / ".build" / "release").symlink_to(BUILD.resolve())
        (self.work / "scripts" / "build").symlink_to("/bin/true")  # The programs under test are already built.
        for file in ("scripts/run", "cluster.conf"):
            shutil.copy(ROOT / file, self.work / file)

    def __enter__(self):
        self.switch = Shell(self.folder / "switch.log", {})
        self.switch.run("ip link add switch up type bridge")
        return self

    def __exit__(self, failure, *_):
        for shell in (*self.shells.values(), self.switch):
            shell.close()
        if failure:
            self.print_logs()
        # The journals and the shells' output, and the logs of programs and pods that a test has started itself.
        for log in (*self.folder.glob("n?.*"), *self.work.glob("*.log"), *self.work.glob("pods/*/*/*.log")):
            crashes.check(log.name, log.read_text(errors="replace"))

    def print_logs(self):
        for log in sorted(self.folder.glob("n?.*")):
            print(f"--- {log.name}", *log.read_text(errors="replace").splitlines()[-30:], sep="\n")

    def __getitem__(self, name):
        if name not in self.shells:
            self.create(name)
        return self.shells[name]

    def create(self, name):
        shell = self.shells[name] = Shell(self.folder / f"{name}.log", {"NAME": name, "IP": ADDRESSES[name], "TMPDIR": "/var/tmp"})
        journal = self.folder / f"{name}.journal"
        journal.touch()
        shell.run(INSTALL.format(build=BUILD.resolve(), etcd=ETCD_BIN, work=self.work, journal=journal, python=sys.executable, root=ROOT))
        self.connect(name, shell)
        shell.run("PATH=/run/bin:/run/apus:/run/etcd:$PATH")

    def connect(self, name, shell):
        switch = ["nsenter", f"--net={self.switch.network}", "ip", "link"]
        subprocess.run([*switch, "add", "name", name, "type", "veth", "peer", "name", "eth0", "netns", str(shell.process.pid)], check=True)
        subprocess.run([*switch, "set", name, "up", "master", "switch"], check=True)
        shell.run(f"ip address add {ADDRESSES[name]}/24 dev eth0; ip link set eth0 up")

    def run(self, *blocks):
        for block in blocks:
            self.paste(block)

    def paste(self, block):
        """Runs a block of the manual, and compares what it prints with the output that the page shows."""
        print(f"running {block.place}")
        text = f"(set +e\n{block.text}) &" if block.background_until else PASTED.format(text=block.text, failed=FAILED)
        for step in block.steps:
            shells = [self[name] for name in step]
            for shell in shells:
                if block.before:
                    shell.run(block.before)
                shell.send(text)
            for shell in shells:
                output = shell.wait(block.background_until)
                assert block.may_fail or FAILED not in output, f"{block.place}: a command failed:\n{output}"
                for line in block.output:
                    assert re.search(".*".join(map(re.escape, line.split("..."))), output), f"{block.place}: no {line!r} in:\n{output}"
