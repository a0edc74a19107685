"""Each function stages an incident, and follows its page until the cluster is complete again.

Where a page treats one member, it is followed for a voter and for every learner.
"""

import re

from kit import until

from ..Deployment.guides import edited
from .building import add_member, complete
from .checks import BACKUP, WITH_KEY, settled
from .site import OFFICE, READ_SETTINGS, SETTINGS, quoted, steps

# The addition that each one needs, if any.
RUNBOOKS = {}
WITH_WAL = '"$ETCD_DATA_DIR" --wal-dir "$ETCD_WAL_DIR"'
READ_BACKUP = f"{READ_SETTINGS}; BACKUP=$ETCD_BACKUP_TO; export ETCD_BACKUP_KEY_FILE"


def runbook(needs=None):
    def register(function):
        RUNBOOKS[function] = needs
        return function
    return register


def one_of_each_kind(site):
    return [site.voters[2], *site.learners.values()]


def role(site, name):
    """The edit for a block that expects a voter in the member list."""
    return "false", str(name not in site.voters).lower()


def retire(site, name, page):
    """The pages do not stop a removed member, because it exits by itself."""
    site.run([name], f"""{quoted(page, 'systemctl disable')}
                         while grep -qs '^State:.[^Z]' /proc/$(cat /run/apus.pid)/status; do sleep 0.2; done""")


def replace(site, name):
    site.run(site.members, f"FAILED={name} PEER_URL={site.url(name, 2380)}")
    edits = [] if name in site.voters else [(".*member promote.*", "")]
    site.paste(*steps("membership#replace-a-failed-member"), n3=name, edits=edits)


@runbook()
def replace_a_failed_member(site):
    for name in one_of_each_kind(site):
        replace(site, name)


@runbook()
def lose_a_disk(site):
    for name in one_of_each_kind(site):
        site.run([name], f'{READ_SETTINGS}; systemctl stop apus; rm -r "${{ETCD_WAL_DIR:-$ETCD_DATA_DIR}}"')
        site.paste(*steps("automatic-membership#a-member-loses-its-data"), n3=name, edits=[role(site, name)])
        settled(site)


@runbook()
def repair_a_damaged_store(site):
    for name in one_of_each_kind(site):
        site.run([name], f"""{READ_SETTINGS}; systemctl stop apus
                             dd if=/dev/zero of="$ETCD_DATA_DIR/member/store/store.lmdb" bs=4096 count=2 conv=notrunc,nocreat
                             systemctl start apus""")
        settled(site)
        site.paste(*steps("corruption#a-member-reports-a-damaged-store"), n3=name)


@runbook()
def compare_and_salvage(site):
    site.paste(*steps("corruption#compare-the-members"), *steps("corruption#salvage-a-damaged-member"))
    assert site.json("apusutl snapshot status salvaged.db")["revision"] >= site.ledger.checked
    site.run(site.voters[:1], "systemctl start apus")


@runbook(needs="audit-log")
def find_who_deleted_a_key(site):
    site.paste(steps("audit#turn-on-the-audit-log")[-1], each=site.members)
    site.paste(*steps("audit#who-deleted-this-key"), each=site.members)


@runbook()
def add_and_remove_a_member(site):
    add_member(site)
    site.paste(*steps("membership#transfer-leadership"))
    leader = site.voters.pop(0)
    site.connect()
    site.paste(*steps("membership#remove-a-member"), n4=leader)
    retire(site, leader, "membership")
    site.publish_voters()


@runbook()
def shrink_automatically(site):
    add_member(site)
    name = site.voters.pop(0)
    site.paste(*steps("automatic-membership#shrink-the-cluster"), n3=name)
    site.run([name], quoted("automatic-membership", "systemctl disable"))
    site.publish_voters()


@runbook()
def change_an_address(site):
    for name in one_of_each_kind(site):
        old = site.addresses[name]
        new = site.addresses[name] = f"10.0.1.{int(old.split('.')[3]) + 30}"
        site.run([name], f"""apusutl cert member {name}={new},{old} --force; install -o apus -m 600 -t /etc/apus/pki pki/members/{name}/*
                             ip address flush eth0; ip address add {new}/24 dev eth0""")
        site.connect()
        edits = [(re.escape(r"10\.0\.1\.12"), old), (r"10\.0\.1\.22", new), ("export ETCDCTL_ENDPOINTS.*", ""), role(site, name)]
        site.paste(*steps("change-addresses#one-member-at-a-time"), n3=name, edits=edits)
    site.publish_voters()
    site.restart(site.members)


@runbook()
def upgrade(site):
    site.paste(*steps("upgrades#rolling-upgrade"), each=site.members)


@runbook()
def erase_and_shut_down(site):
    site.run([OFFICE], f"{quoted('space', 'apusctl defrag')} --cluster")
    site.run(site.members, quoted("upgrades", "systemctl stop"))
    site.run(site.members, quoted("upgrades", "systemctl start"))


@runbook()
def renew_certificates(site):
    site.paste(*steps("certificates#rotate-certificates"), each=site.members)


@runbook()
def replace_the_cas(site):
    create, trust, *on_members, switch, distrust, check = steps("certificates#replace-a-ca")
    site.paste(create, edits=[("(?<=--dir new ).*", " ".join(f"{name}={site.addresses[name]}" for name in site.members))])
    site.run([OFFICE], "apusutl cert client --dir new app; cat new/clients/app/client-ca.pem >> app/client-ca.pem")
    site.paste(trust, *on_members, switch, each=site.members)
    site.run([OFFICE], "cp new/clients/app/* app")
    site.paste(distrust, check, each=site.members)
    site.run([OFFICE], "rm -r pki; mv new pki")
    site.connect()


@runbook()
def rotate_the_backup_key(site):
    site.run([OFFICE], 'sed -i "1i $(openssl rand -hex 32)" backup.key')
    site.run(site.members, "install -o apus -m 600 backup.key /etc/apus")
    site.restart(site.members)


@runbook()
def recover_from_nospace(site):
    # The space policy leaves an alarm without a member to the operator.
    site.run([OFFICE], f"printf '\\0\\0\\0\\0\\4\\10\\1\\30\\1' | curl -fsS --cacert $ETCDCTL_CACERT --cert $ETCDCTL_CERT --key $ETCDCTL_KEY "
                       f"-H content-type:application/grpc --data-binary @- -o answer {site.url(site.voters[0])}/etcdserverpb.Maintenance/Alarm")
    site.ledger.compacted = site.revision()
    site.paste(*steps("space#recover-from-nospace"), edits=[(r"memberID:\.\.\. ", "")])


@runbook()
def raise_the_quota(site):
    change, check = steps("space#raise-the-quota")
    site.paste(change, check, each=site.members)
    site.shared_settings += re.findall(r"ETCD_QUOTA\S+", change.text)


def delete_by_mistake(site):
    """Returns the revision before the mistake."""
    site.run([OFFICE], "apusctl put /config/replicas three")
    revision = site.json("apusctl del --prefix /config/")["header"]["revision"] - 1
    site.run([OFFICE], "apusctl backup check")
    site.run(site.voters, f"{READ_BACKUP}; PREFIX=/config/ REVISION={revision}")
    return revision


@runbook()
def undo_from_the_backup(site):
    delete_by_mistake(site)
    site.paste(*steps("undo#undo-from-the-backup"), edits=[("--to-time 10m", "--to-revision $REVISION --yes")])
    site.run([OFFICE], "apusctl get /config/replicas", "three")


def restore(site, revision, *blocks):
    site.run(site.learners.values(), "systemctl stop apus")
    site.learners = {}
    site.timelines += 1
    site.ledger.restored(revision)
    site.run(site.voters, f"TOKEN=restored-{site.timelines} KEY=example")
    site.paste(*blocks, edits=[("revision 2 ", f"revision {revision} ")])
    complete(site)


@runbook()
def restore_a_snapshot(site):
    site.run([OFFICE], f"rm -f backup.db; ETCDCTL_ENDPOINTS={site.url(site.voters[0])} apusctl put example 'the value in the snapshot'")
    site.paste(*steps("backup-restore#take-a-backup"))
    site.run([OFFICE], "apusctl put example later")
    restore(site, site.json("apusutl snapshot status backup.db")["revision"], *steps("backup-restore#restore-a-cluster"))


@runbook()
def restore_to_a_point_in_time(site):
    revision = delete_by_mistake(site)
    listing, log = steps("point-in-time-restore#find-the-change")
    if site.timelines > 1:
        log = edited(log, "backup log", f"backup log {quoted('point-in-time-restore', '--history ')}")
    site.paste(listing, log, edits=[("Z  2 +", "Z"), ("Z  3 +", f"Z  {revision + 1} "), ("REVISION  ", "REVISION ...")])
    restore(site, revision, *steps("point-in-time-restore#restore-to-a-file"), *steps("point-in-time-restore#restore-a-cluster"))


@runbook()
def force_a_new_cluster(site):
    def term_and_index(name):
        index, term, *_ = site.ask(f"{READ_SETTINGS}; apusutl dump log {WITH_WAL} | tail -n 1", name).split()
        return int(term), int(index)

    site.run(site.voters, "systemctl stop apus")
    survivor = max(site.voters, key=term_and_index)
    site.run(site.members, f"SURVIVOR={survivor}")
    site.paste(*steps("disaster-recovery#save-a-snapshot-without-a-login"), *steps("disaster-recovery#force-a-new-cluster"),
               n1=survivor, each=[name for name in site.members if name != survivor])
    site.voters, site.learners = [survivor], {}
    site.ledger.compacted = int(site.ask("apusctl get any-key --print-revision-only", survivor))
    site.timelines += 1
    complete(site)


@runbook(needs="second-site")
def move_a_voter(site):
    old, new = site.voters[2], site.learners["second-site"]
    (preview,) = steps("second-site#move-a-cluster")
    site.paste(preview, edited(preview, " --dry-run", ""), n4=new)
    site.voters[2] = site.learners.pop("second-site")
    retire(site, old, "second-site")
    site.run([new], f"sed -i /{quoted('second-site', 'ETCD_PERMANENT')}/d {SETTINGS}; systemctl restart apus")
    site.publish_voters()
    complete(site)


@runbook(needs="second-site")
def recover_at_the_second_site(site):
    survivor = site.learners["second-site"]
    stop, recover, check = steps("second-site#recover-from-the-loss-of-the-first-site")
    site.paste(stop, recover, n4=survivor, each=site.serving)
    site.ledger.restored(int(re.findall(r"Recovered revision (\d+)", site.hosts[survivor].output())[0]))
    site.paste(check, n4=survivor)
    site.voters, site.learners = [survivor], {}
    site.timelines += 1
    complete(site)
    if "wal-disk" in site.additions:
        site.voters.reverse()
        site.set([survivor], quoted("production", "ETCD_WAL_DIR="))
        replace(site, survivor)


@runbook(needs="second-site")
def rehearse_a_recovery(site):
    name = site.learners["second-site"]
    site.paste(*steps("second-site#rehearse"), n4=name)
    assert re.search(r'"Count" : [1-9]', site.hosts[name].output())
    site.run([name], quoted("second-site", "rm -r"))


@runbook()
def rehearse_a_restore(site):
    (start,) = steps("launcher#rehearse-a-restore")
    command = start.text.replace("s3://backups/production --to-time 10m", f"{BACKUP} --history newest").strip()
    site.run([OFFICE], f"""apusctl put rehearsed kept; apusctl backup check
        (cd "$(mktemp -d)"; cp /run/work/backup.key .; unset ${{!ETCDCTL_*}}
        {{ echo '{quoted('launcher', 'tls: auto')}'; cat /run/work/cluster.conf; }} > rehearsal.conf
        {WITH_KEY} {command} > launcher.log &
        trap "kill $!; wait" EXIT
        until grep 'export ETCDCTL_KEY' launcher.log; do kill -0 $! || exit; sleep 0.2; done
        eval "$(grep 'export ETCDCTL_' launcher.log)"
        apusctl --endpoints https://127.0.0.1:2379 get rehearsed)""", "kept")


@runbook()
def open_the_way_back(site):
    def is_at(version):
        states = [row["Status"] for row in site.json("apusctl endpoint status --cluster")]
        return all(state["storageVersion"] == f"{version}.0" and not state.get("downgradeInfo", {}).get("enabled") for state in states)

    site.paste(*steps("way-back#keep-the-way-back-open"), each=site.members)
    if "way-back" not in site.additions:
        site.additions = [*site.additions, "way-back"]
        for version in ("3.6", "3.5"):
            site.paste(*steps("way-back#downgrade-a-cluster"), edits=[(r"3\.6", version)])
            until(lambda: is_at(version), 90, f"version {version}", interval=1)


@runbook(needs="way-back")
def go_back_to_etcd_and_return(site):
    if len(site.learners) > 1:
        replica = site.learners.pop("read-replica")
        site.paste(*steps("membership#remove-a-member"), n4=replica)
        retire(site, replica, "membership")
        site.connect()
    limit = quoted("way-back", "ETCD_MAX_LEARNERS=")
    site.set(site.members, limit)
    site.restart(site.members)
    for name in site.members:
        site.run([name], f"""{READ_SETTINGS}; {quoted('way-back', 'systemctl disable')} && apusutl check {WITH_WAL} &&
                             ln -s /run/etcd/etcd /run/bin/apus && systemctl start apus && until apusctl endpoint health; do sleep 1; done""")
    assert {row["Status"]["version"][:3] for row in site.json("apusctl endpoint status")} == {"3.5"}
    site.ledger.wait_beyond(site.revision())
    for name in site.members:
        site.run([name], f"rm /run/bin/apus; sed -i /{limit}/d {SETTINGS}; systemctl restart apus")
    complete(site)
