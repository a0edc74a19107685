"""What must hold after every runbook."""

import base64
import json

from kit import until

from .building import WAL_DISK
from .site import OFFICE, READ_SETTINGS

BACKUP = "file:///run/work/shared"
WITH_KEY = "ETCD_BACKUP_KEY_FILE=backup.key"
# The other checks judge the test's machine, or count the restarts and repairs that the runbooks cause.
JUDGED = ["members", "cluster", "alarms", "backup", "versions", "certificates", "rollback", "membership"]


def settled(site):
    """Waits until no member is still joining, repairing or exporting. Returns the checks of `doctor`."""
    checks = {}

    def is_content():
        report = json.loads(site.ask("apusctl doctor --interval=200ms --keys=false -w json || true"))
        checks.update({check["check"]: check for check in report["checks"]})
        have_answered = checks["members"]["seen"].startswith(f"{len(site.members)} of {len(site.members)} ")
        # The list of a member that lags by more than the interval cannot be compared yet.
        return have_answered and not unseen() and not findings()

    def unseen():
        return checks["members"]["unseen"] + checks["membership"]["unseen"]

    def findings():
        return [finding for name in JUDGED for finding in checks[name]["findings"]]

    until(is_content, 90, "content doctor", interval=1, details=lambda: findings() or unseen() or checks["members"])
    return checks


def check(site):
    check_features(site, settled(site))
    check_membership(site)
    revision = site.ledger.wait_beyond(site.revision())
    check_backup(site, revision, check_data(site, revision))


def check_membership(site):
    lists = [site.json(f"ETCDCTL_ENDPOINTS={site.url(name)} apusctl member list")["members"] for name in site.serving]
    assert all(each == lists[0] for each in lists), lists
    found = sorted((member["name"], member["peerURLs"], member.get("isLearner", False)) for member in lists[0])
    assert found == sorted((name, [site.url(name, 2380)], name not in site.voters) for name in site.members), found


def check_data(site, revision):
    """Returns the hash on which the members agree."""
    pairs = site.json(f"apusctl get --prefix /app/ --rev {revision}")["kvs"]
    assert all(pair["key"] == pair["value"] for pair in pairs)
    site.ledger.check({(base64.b64decode(pair["key"]).decode(), pair["mod_revision"]) for pair in pairs}, revision)
    until(lambda: all(row["Status"]["header"]["revision"] >= revision for row in site.json("apusctl endpoint status --cluster")), 60)
    hashes = [row["HashKV"]["hash"] for row in site.json(f"apusctl endpoint hashkv --cluster --rev {revision}")]
    assert hashes == hashes[:1] * len(site.members), hashes
    return hashes[0]


def check_backup(site, revision, expected_hash):
    site.run([OFFICE], f"""rm -f restored.db; apusctl backup check
                           {WITH_KEY} apusutl backup restore {BACKUP} --to-revision {revision} --bump-revision 0 --output restored.db
                           ! apusutl backup restore {BACKUP} --to-revision {revision} --output without-key.db""", "encrypted")
    assert site.json("apusutl hashkv restored.db")["hash"] == expected_hash
    histories = site.json(f"{WITH_KEY} apusutl backup list {BACKUP}")["histories"]
    assert len(histories) == site.timelines, histories


def check_features(site, doctor):
    for name in ("production", "membership"):
        assert (doctor[name]["state"], doctor[name]["details"], doctor[name]["unseen"]) == ("ok", [], []), doctor[name]
    key = f"/forbidden/{site.revision()}"
    for name in site.serving:
        site.run([name], f"! ETCDCTL_ENDPOINTS={site.url(name)} ETCDCTL_CERT=app/client.pem ETCDCTL_KEY=app/client.key apusctl put {key} 1",
                 "permission denied")
    site.run(site.members, "curl -fsS 127.0.0.1:2381/metrics | grep ^etcd_server_has_leader", "has_leader 1")
    if "audit-log" in site.additions:
        site.run(site.serving, f'{READ_SETTINGS}; until grep {key} "$ETCD_AUDIT_LOG"; do sleep 0.2; done')
    if "wal-disk" in site.additions:
        site.run(site.members, f"ls -l /proc/$(cat /run/apus.pid)/fd 2>&1 | grep {WAL_DISK} || true", f"{WAL_DISK}/wal/....wal")
    if "way-back" in site.additions:
        assert f"etcd 3.5 is open on {', '.join(sorted(site.members))}" in doctor["rollback"]["seen"], doctor["rollback"]
