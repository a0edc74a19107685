"""`systemctl` for the example hosts of the manual, which do not run systemd.

It starts the command of packaging/apus.service with the unit's user and environment, and waits for READY=1 as
Type=notify does. The service `etcd` is the same unit under etcd's name. The unit's sandboxing is not applied.
"""

import os
import pathlib
import select
import shutil
import signal
import socket
import subprocess
import sys

UNIT = pathlib.Path(__file__).resolve().parents[3] / "packaging" / "apus.service"


def assignments(text):
    """Like systemd, this ignores indentation (the state PRE_KEY in its src/basic/env-file.c)."""
    pairs = [line.strip().split("=", 1) for line in text.splitlines() if "=" in line and not line.startswith("#")]
    # systemd removes the single quotes around a value (systemd.exec(5), EnvironmentFile=).
    return [(name, value.strip("'")) for name, value in pairs]


def start(name, waits=True):
    unit = assignments(UNIT.read_text().replace("apus", name))
    settings = dict(unit)
    environment = dict(value.split("=", 1) for key, value in unit if key == "Environment")
    environment |= assignments(pathlib.Path(settings["EnvironmentFile"]).read_text())
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notifications, open("/run/journal", "ab") as journal:
        path = environment["NOTIFY_SOCKET"] = f"/run/notify-{os.getpid()}"
        notifications.bind(path)
        os.chmod(path, 0o666)
        program = shutil.which(pathlib.Path(settings["ExecStart"]).name)
        service = subprocess.Popen([program], env=environment, cwd="/", user=settings["User"], group=settings["Group"],
                                   stdin=subprocess.DEVNULL, stdout=journal, stderr=journal)
        pathlib.Path(f"/run/{name}.pid").write_text(str(service.pid))
        while waits and not (select.select([notifications], [], [], 0.1)[0] and b"READY=1" in notifications.recv(4096)):
            if service.poll() is not None:
                sys.exit(f"{name}.service exited with status {service.returncode}")


def stop(name):
    try:
        process = os.pidfd_open(int(pathlib.Path(f"/run/{name}.pid").read_text()))
        signal.pidfd_send_signal(process, signal.SIGTERM)
    except (FileNotFoundError, ProcessLookupError):
        return
    select.select([process], [], [])


ACTIONS = {"start": [start], "enable --now": [start], "stop": [stop], "disable": [], "disable --now": [stop], "restart": [stop, start],
           "restart --no-block": [stop, lambda name: start(name, waits=False)]}

if __name__ == "__main__":
    *command, service_name = sys.argv[1:]
    for action in ACTIONS[" ".join(command)]:
        action(service_name)
