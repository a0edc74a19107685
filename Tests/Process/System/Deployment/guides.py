"""Follows the manual's pages on the example hosts as a reader would.

A page is prepared only by pages that it links to. Beyond that, the test supplies the values that the page asks for,
stages the incident that brings a reader to it, and checks the outcome.
"""

import dataclasses

from . import manual
from .manual import ROOT, SYSTEMD, TLS, runnable

# test_kubernetes.py runs the other pages, because they need a control plane.
OPERATOR_PAGES = [page for folder in ("deploy", "operate") for page in sorted(ROOT.glob(f"docs/{folder}/*.md"))
                  if runnable(page) and page.name not in ("helm.md", "kubernetes-recovery.md", "shared-cluster.md")]
CONNECT = ROOT / "docs/deploy/connect.md"
MEMBERS = "n1 n2 n3"


def runbook(name):
    return ROOT / "docs/operate" / f"{name}.md"


def on(hosts, text, *output):
    return manual.Block(__file__, "", f"{text}\n", steps=[hosts.split()], output=list(output))


MOUNT_BACKUP = "install -d -o apus shared /var/lib/apus/backup; mount --bind shared /var/lib/apus/backup"

# What happens before the first block of a section.
BEFORE = {
    "authentication#enable-authentication": [on(MEMBERS, "ROOT_PASSWORD='a secret' APP_PASSWORD=wonderland")],
    "authentication#users-and-roles-from-a-file": [on(MEMBERS, "umask 077")],
    "automatic-membership#a-member-loses-its-data": [on("n3", "systemctl stop apus; rm -r /var/lib/apus/n3")],
    "backup-restore#take-a-backup": [on("n1", "apusctl put example 'the value in the snapshot'")],
    "backup-restore#restore-a-cluster": [on("n1", "apusctl put example later"), on(MEMBERS, "TOKEN=restored-1 KEY=example")],
    "change-addresses#one-member-at-a-time": [on("n3", "apusctl put example kept; ip address flush eth0; ip address add 10.0.1.22/24 dev eth0")],
    "change-addresses#all-addresses-have-changed": [on(name, f"ip address flush eth0; ip address add 10.0.2.{number}/24 dev eth0")
                                                    for name, number in (("n1", 10), ("n2", 11), ("n3", 22))],
    "continuous-backup#turn-it-on": [on(MEMBERS, MOUNT_BACKUP)],
    "disaster-recovery#force-a-new-cluster": [on("n1", "apusctl put example kept; apusctl member verify n1"), on(MEMBERS, "SURVIVOR=n1")],
    "discovery#found-the-cluster": [on("n4", """printf '%s\\n' ETCD_{LISTEN,ADVERTISE}_CLIENT_URLS=http://$IP:2379 >> /etc/default/apus
                                                systemctl start apus""")],
    "membership#replace-a-failed-member": [on(MEMBERS, "FAILED=n3 PEER_URL=http://10.0.1.12:2380")],
    "point-in-time-restore#find-the-change": [on("n1", "apusctl put /config/replicas three; apusctl del --prefix /config/; apusctl backup check"),
                                              on(MEMBERS, "BACKUP=file:///var/lib/apus/backup REVISION=2 TOKEN=restored-1")],
    "production#set-up-the-cluster": [on(MEMBERS, MOUNT_BACKUP)],
    "quotas#find-what-fills-the-store": [on("n1", """for n in 1 2 3; do head -c 100000 /dev/zero | apusctl put /shop/carts/anna; done
                                                     apusctl put /shop/prices/apple 3; apusctl endpoint health""")],
    "root-password#set-a-new-password": [on("n1", "apusctl user add root:lost; apusctl user add app:kept; apusctl auth enable")],
    "slow-requests#find-the-cause": [on(MEMBERS, """printf '%s\\n' ETCD_UNSAFE_SYNC_DELAY=400ms ETCD_ELECTION_TIMEOUT=3000 >> /etc/default/apus
                                                    systemctl restart apus; sed -i /SYNC_DELAY/d /etc/default/apus"""),
                                     on("n1", "ETCDCTL_ENDPOINTS=$IP:2379 apusctl put /shop/cart apple")],
    "space#recover-from-nospace": [on("n1", """apusctl put key old; apusctl put key new
                                               curl -fsS 127.0.0.1:2379/v3/maintenance/alarm -d '{"action": 1, "alarm": 1, "memberID": 1}'
                                               ! apusctl put key refused""", "database space exceeded")],
    "undo#undo-from-the-clusters-history": [on("n1", """apusctl put /shop/config 'the right value'; apusctl del --prefix /shop/
                                                        apusctl put /shop/stray value; PREFIX=/shop/ REVISION=2""")],
}

# What must succeed after the last block of a section.
AFTER = {
    # This stands for the reader's Ctrl-C.
    "README#build-and-test": [on("n1", "launcher stop; wait")],
    "automatic-membership#preferred-leader": [on("n2", "until curl -s 127.0.0.1:2379/metrics | grep '^etcd_server_is_leader 1'; do sleep 0.5; done")],
    "automatic-membership#shrink-the-cluster": [on("n3", "until curl -sf 127.0.0.1:2379/readyz; do sleep 0.5; done")],
    "change-addresses#all-addresses-have-changed": [on("n1", "apusctl get example", "kept")],
    "disaster-recovery#force-a-new-cluster": [on("n1", "apusctl get example", "kept"), on("n1", "apusctl get example --print-revision-only", "1000000...")],
    "disaster-recovery#save-a-snapshot-without-a-login": [on("n1", "systemctl start apus; until apusctl endpoint health --cluster; do sleep 0.5; done")],
    # The new settings must let a member rejoin with an empty disk.
    "enable-tls#move-to-tls": [on("n3", "systemctl stop apus; rm -r /var/lib/apus/n3; echo ETCD_INITIAL_CLUSTER_STATE=existing >> /etc/default/apus"),
                               on("n1", """until apusctl member remove --name n3; do sleep 0.5; done
                                           until apusctl member add n3 --peer-urls=https://10.0.1.12:2381; do sleep 0.5; done"""),
                               on("n3", "systemctl start apus")],
    "migration#replace-a-member-in-place": [on("n1", """until curl -s 127.0.0.1:2379/version | grep '"etcdcluster":"3.7.0"'; do sleep 0.5; done""")],
    "quotas#set-a-quota": [on("n1", "apusctl quota set /shop/ --keys 2; ! apusctl put /shop/pear 4", "the write exceeds the quota of prefix"),
                           on("n1", "apusctl quota remove /shop/")],
    "root-password#set-a-new-password": [on("n1", "systemctl restart apus; apusctl --user app:kept user get app; ! apusctl --user root:lost user list",
                                            "authentication failed")],
}


def misplaced(block, host):
    """Pastes a block on the wrong host or at the wrong time, where it must fail and leave all members running."""
    return [on(host, f"! (\n{block.text})"), on(host, "apusctl endpoint health --cluster")]


def story(page, *sections):
    """The blocks of a page, with what happens before and after its sections."""
    blocks = []
    for section in dict.fromkeys(block.section for block in runnable(page, *sections)):
        key, own = f"{page.stem}#{section}", runnable(page, section)
        if key == "change-addresses#all-addresses-have-changed":
            own[1:1] = [on(MEMBERS, "SURVIVOR=n1"), *runnable(runbook("disaster-recovery"), "force-a-new-cluster")]
        elif key == "disaster-recovery#force-a-new-cluster":
            retire, force, *_ = own
            own[:0] = [*misplaced(retire, "n1"), *misplaced(force, "n2")]
        elif key == "membership#replace-a-failed-member":
            stop, _, _, move_aside, *_ = own
            own[:0] = [*misplaced(stop, "n1"), *misplaced(move_aside, "n3")]
        elif key == "migration#replace-a-member-in-place":
            # etcd ignores this setting on a port without TLS. Apus refuses it, which must show while etcd still runs.
            own[:0] = [on("n2", f"echo ETCD_CLIENT_CERT_AUTH=true >> /etc/default/etcd\n{own[0].text}", "no https URL"),
                       on("n2", "sed -i '$d' /etc/default/etcd; apusctl endpoint health --cluster")]
        elif key == "backup-restore#take-a-backup":
            own += misplaced(own[0], "n1")
        elif key == "undo#undo-from-the-clusters-history":
            # Without a terminal there is no prompt, so this confirms the plan as the page tells a script to.
            own.insert(2, edited(own[1], "apusctl undo", "apusctl undo --yes"))
        elif key == "certificates#replace-a-ca":
            # No step may lock the client out.
            own = [each for block in own for each in (block, on("n1", "apusctl endpoint health --cluster"))]
        blocks += BEFORE.get(key, []) + own + AFTER.get(key, [])
    return blocks


def prerequisites(page, secured=False):
    """The blocks of the pages that a page tells its reader to follow first."""
    def linked(other, *sections):
        assert other in manual.linked_pages(page), f"{page} needs {other.name}, but does not link to it"
        return story(other, *sections)

    def connection(section, hosts=MEMBERS):
        linked(CONNECT)
        return [on(hosts, block.text) for block in manual.blocks(CONNECT) if block.section == section]

    def cluster(hosts=MEMBERS):
        if not secured:
            return linked(SYSTEMD) + connection("without-tls", hosts)
        # Its directories differ from the example cluster's, so that a page fails if it assumes their paths.
        return [on(MEMBERS, "echo ETCD_WAL_DIR=/var/lib/apus/wal >> /etc/default/apus"),
                *story(TLS, "create-certificates", "install-the-certificates", "start-with-https-urls"), *connection("with-tls", hosts),
                on("n1", "apusctl user add root:secret; apusctl auth enable"),
                *(linked(TLS, "a-certificate-for-a-new-member") if "n4" in hosts else [])]

    match page.stem:
        case "README" | "getting-started" | "systemd" | "tls" | "discovery":
            return []
        case "recipes" | "keys" | "paging":
            return linked(ROOT / "docs/getting-started.md", "build", "start-a-member")
        case "failover-testing" | "launcher" | "quota-walkthrough":
            return linked(ROOT / "docs/getting-started.md", "build")
        case "connect" | "monitoring":
            return linked(SYSTEMD)
        case "certificates":
            return linked(TLS) + connection("with-tls")
        case "production":
            return linked(TLS, "create-certificates", "install-the-certificates") + connection("with-tls")
        case "enable-tls":
            return cluster() + linked(TLS, "create-certificates", "install-the-certificates")
        case "point-in-time-restore" | "kubernetes-recovery":
            return cluster() + linked(runbook("continuous-backup"), "turn-it-on")
        case "membership":
            return cluster(f"{MEMBERS} n4")
        case "second-site" | "read-replicas":
            announce, start, *_ = linked(runbook("membership"), "add-a-member")
            return [*cluster(f"{MEMBERS} n4"), announce, start]
        case "migration":
            etcd = [edited(block, "/var/lib/apus/$NAME", "/var/lib/etcd/default") for block in linked(SYSTEMD)]
            return [edited(block, "apus", "etcd") for block in etcd] + connection("without-tls", f"{MEMBERS} n4")
        case _:
            return cluster()


def edited(block, old, new):
    return dataclasses.replace(block, text=block.text.replace(old, new), output=[line.replace(old, new) for line in block.output])


def follow(hosts, page):
    hosts.run(*prerequisites(page), *story(page))


def follow_with_tls_and_users(hosts, page):
    if any("http://" in block.text for block in runnable(page)):
        assert "write `https://` wherever" in page.read_text()
    hosts.run(*(edited(block, "http://", "https://") for block in prerequisites(page, secured=True) + story(page)))
    assert "Status: true" in hosts["n4" if page.stem == "second-site" else "n1"].run("apusctl auth status")


def typing_the_password(*blocks):
    """The blocks as run by a reader who logs in as the page on connecting says, and answers every prompt."""
    return [dataclasses.replace(block, text=f"export ETCDCTL_USER=root\n{{\n{block.text}}} < <(yes secret || true)\n") for block in blocks]


def prerequisites_with_a_password(page):
    # The lowest cost keeps the many logins short.
    return [on(MEMBERS, "echo ETCD_BCRYPT_COST=4 >> /etc/default/apus"), *prerequisites(page),
            on("n1", "apusctl user add root:secret; apusctl auth enable; ! apusctl get key", "user name is empty")]
