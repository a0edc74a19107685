"""The example hosts of the manual as fresh Debian systems, each booted with its own systemd by systemd-nspawn."""

import pathlib
import subprocess
import tempfile

from kit import example_hosts, programs, until
from kit.example_hosts import ADDRESSES, Shell

# Each systemd sees only a cgroup of its own.
BOOT = """
mount -t tmpfs run /run
mkdir /run/changes /run/overlay /run/root
mount -t overlay root -o lowerdir={root},upperdir=/run/changes,workdir=/run/overlay /run/root
ip link set lo up
echo $$ > {cgroup}/cgroup.procs
unshare --cgroup sh -ec 'umount --lazy /sys/fs/cgroup; mount -t cgroup2 cgroup /sys/fs/cgroup
  exec systemd-nspawn --boot --quiet --register=no --keep-unit --console=pipe --link-journal=no --resolv-conf=off \
    --directory=/run/root --machine={name} --bind={work}:/srv' &
"""


def create_root(folder, package):
    """Installs Debian from this machine's sources. The hosts have no network, so apt's cache gets etcd and what the package needs."""
    programs.install_packages("mmdebstrap", "systemd-container")
    sources = [file for file in ("/etc/apt/sources.list", "/etc/apt/sources.list.d/debian.sources") if pathlib.Path(file).exists()]
    download = f"APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get install -qq --download-only etcd-server etcd-client {package}"
    subprocess.run(["unshare", "--mount", "mmdebstrap", "--variant=apt", "--include=systemd-sysv,dbus,ca-certificates,curl,iproute2,openssl,procps",
                    "--skip=cleanup/apt", f"--customize-hook={download}", "bookworm", folder, *sources], stdin=subprocess.DEVNULL, check=True)
    # mmdebstrap copies these from this machine, and leaves the hosts file to an installer.
    for name in ("hostname", "resolv.conf"):
        (folder / "etc" / name).unlink(missing_ok=True)
    (folder / "etc/hosts").write_text("127.0.0.1 localhost\n")
    # It stands for the operator who answers apt's question.
    (folder / "etc/apt/apt.conf.d/yes").write_text('APT::Get::Assume-Yes "true";\n')


def own_cgroup():
    mount = subprocess.check_output(["findmnt", "--types=cgroup2", "--first-only", "--noheadings", "--output=TARGET"], text=True)
    return mount.strip() + pathlib.Path("/proc/self/cgroup").read_text().rpartition("0::")[2].strip()


class Hosts(example_hosts.Hosts):
    """Each host runs the commands `setup` when it has booted."""

    def __init__(self, folder, root):
        super().__init__(folder)
        self.root, self.setup, self.machines, self.entrances = root, "true", [], {}

    def __enter__(self):
        self.cgroup = pathlib.Path(tempfile.mkdtemp(prefix="apus-test-", dir=own_cgroup()))
        return super().__enter__()

    def __exit__(self, *failure):
        for name, enter in self.entrances.items():
            with open(self.folder / f"{name}.journal", "wb") as journal:
                subprocess.run([*enter, "journalctl", "--no-pager", "-u", "apus", "-u", "etcd"], stdout=journal, check=False)
        for machine in self.machines:
            machine.close()
        try:
            super().__exit__(*failure)
        finally:
            until(lambda: "populated 0" in (self.cgroup / "cgroup.events").read_text(), 60, "end of the hosts")
            subprocess.run(["find", self.cgroup, "-type", "d", "-delete"], check=True)

    def create(self, name):
        machine, cgroup = Shell(self.folder / f"{name}.boot", {}), self.cgroup / name
        self.machines.append(machine)
        self.connect(name, machine)
        cgroup.mkdir()
        machine.run(BOOT.format(root=self.root, cgroup=cgroup, name=name, work=self.work))
        init = cgroup / "payload/init.scope/cgroup.procs"
        until(lambda: init.exists() and init.read_text(), 60, "systemd")
        enter = self.entrances[name] = ["nsenter", "--all", f"--target={init.read_text().split()[0]}"]
        shell = self.shells[name] = Shell(self.folder / f"{name}.log", {"NAME": name, "IP": ADDRESSES[name], "HOME": "/root"}, enter)
        shell.run("cd /srv; until systemctl is-active --quiet multi-user.target; do sleep 0.2; done")
        shell.run("trap 'journalctl --no-pager -n 20 -u apus -u etcd' EXIT")
        shell.run(self.setup)
