"""Founds the production cluster, and gives it members and additions."""

import sys

from kit import ROOT, until

from ..Deployment.guides import BEFORE, MOUNT_BACKUP
from .site import OFFICE, SETTINGS, quoted, steps

FOUNDINGS = ["automatic", "listed", "discovery"]
LEARNERS = {"second-site": "second-site#keep-a-permanent-learner", "read-replica": "read-replicas#let-the-learner-serve"}
ADDITIONS = [*LEARNERS, "wal-disk", "audit-log", "way-back"]
WAL_DISK = "/var/lib/apus/wal-disk"


def prepare(site, names):
    """Leaves the hosts without data, and with only the settings of the additions."""
    site.run(names, f"""systemctl stop apus; : > {SETTINGS}
                        for path in /var/lib/apus/backup {WAL_DISK}; do ! mountpoint -q $path || umount $path; done
                        rm -rf --one-file-system /var/lib/apus/*; {MOUNT_BACKUP}""")
    if "wal-disk" in site.additions:
        site.run(names, f"mkdir {WAL_DISK}; mount -t tmpfs -o uid=apus,mode=700 wal {WAL_DISK}")
        site.set(names, quoted("production", "ETCD_WAL_DIR="))
    if "way-back" in site.additions:
        site.set(names, quoted("production", "ETCD_COMPATIBLE_WITH="))
    if "audit-log" in site.additions:
        site.paste(steps("audit#turn-on-the-audit-log")[0], each=names)


def found(site, founding):
    prepare(site, site.voters)
    site.paste(*steps("tls#create-certificates"), *steps("tls#install-the-certificates"))
    site.connect()
    key, install, start, restart, check = steps("production#set-up-the-cluster")
    if founding == "listed":
        site.paste(*steps("tls#start-with-https-urls"))
    elif founding == "discovery":
        discover(site)
    site.paste(key, install, *([start] if founding == "automatic" else []), restart, check)
    start_clients(site)
    complete(site)


def discover(site):
    (registry,) = BEFORE["discovery#found-the-cluster"]
    site.run([OFFICE], registry.text)
    site.run(site.voters, f"apusutl cert settings /etc/apus/pki >> {SETTINGS}")
    # The registry has no TLS, so its commands must not see the cluster's variables.
    edits = [(site.url(OFFICE), site.url(OFFICE).replace("https", "http")), ("apusctl --endpoints", "env -i PATH=$PATH apusctl --endpoints")]
    site.paste(*steps("discovery#found-the-cluster"), n4=OFFICE, edits=edits)
    site.run([OFFICE], "systemctl stop apus")


def start_clients(site):
    site.run([OFFICE], f"""apusutl cert client app; cp -r pki/clients/app app
        apusctl role add app; apusctl role grant-permission app readwrite --prefix /app/
        apusctl user add app --no-password; apusctl user grant-role app app
        PYTHONPATH={ROOT}/Tests/Process {sys.executable} -m {__package__}.clients >> ledger 2> clients.log &""")
    until(site.ledger.file.exists)


def add_member(site, addition=None):
    """Adds a voter, or the learner of an addition, on a spare host."""
    name = site.spare
    prepare(site, [name])
    site.paste(*steps("tls#a-certificate-for-a-new-member"), n4=name, edits=[("cert member", "cert member --force")])
    site.paste(steps("production#set-up-the-cluster")[1], each=[name])
    site.set([name], *site.shared_settings)
    site.connect(name)
    announce, start, *promotion = steps("membership#add-a-member")
    site.paste(announce, n4=name)
    site.paste(start, n4=name, edits=[("(?<=ETCD_INITIAL_CLUSTER=).*", site.listing([*site.members, name]))])
    if addition:
        site.learners[addition] = name
        site.paste(steps(LEARNERS[addition])[0], n4=name)
    else:
        site.paste(*promotion, n4=name)
        site.voters.append(name)
    site.publish_voters()
    return name


def complete(site):
    """Adds the voters and learners that are missing."""
    site.connect()
    while len(site.voters) < 3:
        add_member(site)
    for addition in LEARNERS:
        if addition in site.additions and addition not in site.learners:
            add_member(site, addition)
