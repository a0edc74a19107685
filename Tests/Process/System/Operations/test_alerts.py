"""The alert rules for Prometheus, and the Grafana dashboard."""

import json
import re
import shutil
import subprocess

import pytest
import yaml
from kit import ROOT, Cluster

FILE = ROOT / "packaging/helm/apus/alerts.yaml"
RULES = [rule for group in yaml.safe_load(FILE.read_text())["groups"] for rule in group["rules"]]
QUERIES = [query for panel in json.loads(FILE.with_name("dashboard.json").read_text())["panels"] for query in panel.get("targets", ())]
ACTIVE, KNOWN = (f'etcd_network_{state}_peers,Remote="a"' for state in ("active", "known"))
ALARM = 'etcd_debugging_server_alarms,alarm_type="NOSPACE"'
MINUTES, DAY = 120, 86400
FSYNCS = "etcd_disk_wal_fsync_duration_seconds_bucket"

# A member's series: a number is constant, a text is in promtool's notation with one value a minute, and None is absent.
HEALTHY = {
    "up": 1, "etcd_server_has_leader": 1, "etcd_server_leader_changes_seen_total": 9, 'apus_member_slow,cause="disk"': 0, "apus_disk_full": 0,
    f'{FSYNCS},le="0.008"': "0+60x120", f'{FSYNCS},le="1.024"': "0+60x120", f'{FSYNCS},le="+Inf"': "0+60x120",
    "etcd_mvcc_db_total_size_in_bytes": 1e9, "etcd_mvcc_db_total_size_in_use_in_bytes": 1e9, "etcd_server_quota_backend_bytes": 2e9,
    'apus_disk_free_bytes,use="data"': 2e9, 'apus_disk_free_bytes,use="wal"': 2e9, "process_open_fds": 100, "process_max_fds": 1000,
    "apus_certificate_expiry_timestamp_seconds": 30 * DAY, "apus_audit_lost_lines_total": 5,
    "apus_store_damaged": 0, "apus_wal_damaged": 0, "apus_repair_last_timestamp_seconds": 0, "apus_hash_mismatch": 0,
    "apus_history_conflict": 0, "apus_prefix_quota_used": 79, "apus_prefix_quota_limit": 100, ACTIVE: 1, KNOWN: 1, ALARM: 0,
    "apus_backup_enabled": 1, "apus_backup_restorable": 1, "apus_backup_lag_seconds": 10, "apus_backup_gaps_total": 1,
    "apus_backup_failures_total": 50, "apus_backup_read_back_failed": 0, "apus_backup_settings_differ": 0,
    "apus_backup_lost": 0, "apus_backup_upkeep_failed": 0, "apus_backup_interval_seconds": 1, "apus_learner_lag_seconds": 1,
    "apus_way_back_open": 1, "apus_etcd_db_export_failing": 0,
}
DOWN = dict.fromkeys(HEALTHY) | {"up": 0}
NO_BACKUP = {"apus_backup_enabled": 0, "apus_backup_restorable": 0}
# How many of three members differ from HEALTHY, in what, and which alerts then fire.
CASES = [
    (0, {}, ""),
    (3, NO_BACKUP, ""),
    (1, {"up": "1x117 0 0 0"}, ""),
    (1, DOWN, "MemberDown"),
    (3, DOWN, "MemberDown NoLeader"),
    (2, {ACTIVE: 0}, "MemberUnreachable"),
    (3, {ACTIVE: 0, KNOWN: 0}, ""),
    (3, dict.fromkeys(HEALTHY), "NoMembers"),
    (3, {ALARM: 1}, "AlarmActive"),
    (1, {"etcd_server_has_leader": None}, "MemberWithoutLeader"),
    (3, {"etcd_server_has_leader": 0}, "MemberWithoutLeader NoLeader"),
    (3, {"etcd_server_leader_changes_seen_total": "0+1x120"}, "FrequentLeaderChanges"),
    (1, {f'{FSYNCS},le="0.008"': 0}, "SlowDisk"),
    (1, {'apus_member_slow,cause="disk"': 1}, "SlowMember"),
    (1, {"apus_disk_full": 1}, "DiskFull"),
    (3, {"etcd_mvcc_db_total_size_in_bytes": 1.7e9}, "QuotaNearlyUsed"),
    (3, {"apus_prefix_quota_used": 81}, "PrefixQuotaNearlyUsed"),
    (1, {'apus_disk_free_bytes,use="data"': 1.2e9}, "DiskNearlyFull"),
    (1, {"process_open_fds": 900}, "FileDescriptorsNearlyUsed"),
    (1, {"apus_certificate_expiry_timestamp_seconds": 20 * DAY}, "CertificateExpiresSoon"),
    (1, {"apus_certificate_expiry_timestamp_seconds": 0}, "CertificateExpiresSoon CertificateExpiresVerySoon"),
    (1, {"apus_audit_lost_lines_total": "0x100 1x19"}, "AuditLinesLost"),
    (1, {"apus_store_damaged": 1}, "DataDamaged"),
    (1, {"apus_wal_damaged": 1}, "DataDamaged"),
    (1, {"apus_repair_last_timestamp_seconds": (MINUTES - 5) * 60}, "MemberRepaired"),
    (1, {"apus_hash_mismatch": 1}, "HashMismatch"),
    (1, {"apus_history_conflict": 1}, "HistoryConflict"),
    (1, {"apus_learner_lag_seconds": "0+60x120"}, "LearnerLagging"),
    (3, {"apus_backup_lag_seconds": "0+60x120"}, "BackupLagging"),
    (3, {"apus_backup_lag_seconds": 300, "apus_backup_interval_seconds": 300}, ""),
    (3, {"apus_backup_lag_seconds": 300, "apus_backup_interval_seconds": None}, "BackupLagging"),
    (1, {"apus_backup_lost": 1}, "BackupLost"),
    (1, {"apus_backup_upkeep_failed": "1x60 0x2 1x60"}, "BackupUpkeepFailing"),
    (1, {"apus_backup_upkeep_failed": "0x58 1x60 0"}, ""),
    (2, {"apus_backup_restorable": 0}, ""),
    (3, {"apus_backup_restorable": 0}, "BackupNotRestorable"),
    (1, {"apus_backup_failures_total": "0+2x120"}, "BackupFailing"),
    (1, {"apus_backup_gaps_total": "0x100 1x19"}, "BackupGap"),
    (1, {"apus_backup_read_back_failed": 1}, "BackupUnreadable"),
    (1, {"apus_backup_settings_differ": 1}, "BackupSettingsDiffer"),
    (1, NO_BACKUP, "BackupNotOnAllMembers"),
    (1, {"apus_way_back_open": 0}, "WayBackClosed"),
    (1, {"apus_etcd_db_export_failing": 1}, "EtcdDatabaseStale"),
]


def test_members_have_the_metrics_of_every_rule_and_panel():
    with Cluster(["apus"]) as cluster:
        cluster.ctl("put", "__apus/quota/a", '{"keys": 1}', check=True)
        metrics = cluster.members[0].metrics()
    exported = {"up", *re.findall(r"^(?:# TYPE )?(\w+)", metrics, re.MULTILINE)}
    # A family with labels is absent until it has a series. The reference is generated from the same registry.
    exported.update(re.findall(r"^\| `(\w+)` \| \w+ \| `", (ROOT / "docs/metrics.md").read_text(), re.MULTILINE))
    assert {name for rule in RULES + QUERIES for name in re.findall(r"(\w+)\{", rule["expr"])} - exported == set()


def test_every_rule_has_a_case_and_is_in_the_manual():
    names = {rule["alert"] for rule in RULES}
    assert names == {f"Apus{name}" for _, _, firing in CASES for name in firing.split()}
    assert names == set(re.findall(r"`(Apus\w+)`", (ROOT / "docs/operate/monitoring.md").read_text()))


def promtool_test(job, members, changes, firing):
    series = [{"series": f'{{job="{job}",instance="m{member}",__name__="{name}"{comma}{labels}}}',
               "values": value if isinstance(value, str) else f"{value:.0f}+0x{MINUTES}"}
              for member in range(3) for key, value in (HEALTHY | (changes if member < members else {})).items() if value is not None
              for name, comma, labels in [key.partition(",")]]
    return {"name": f"{members} members with {changes}", "interval": "1m", "input_series": series, "promql_expr_test": [{
        "expr": 'group by (alertname) (ALERTS{alertstate="firing"})', "eval_time": f"{MINUTES}m",
        "exp_samples": [{"labels": f'{{alertname="Apus{name}"}}', "value": 1} for name in firing.split()]}]}


@pytest.mark.extended
@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not installed (Debian: prometheus)")
@pytest.mark.parametrize("job", ["apus", "apus-etcd"])
def test_each_fault_fires_exactly_its_alerts(job, tmp_path):
    (tmp_path / "tests.yaml").write_text(json.dumps({"rule_files": [str(FILE)], "tests": [promtool_test(job, *case) for case in CASES]}))
    done = subprocess.run(["promtool", "test", "rules", tmp_path / "tests.yaml"], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.extended
@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not installed (Debian: prometheus)")
def test_prometheus_accepts_the_queries_of_the_dashboard(tmp_path):
    rules = [{"record": f"query{number}", "expr": query["expr"].replace("$__rate_interval", "5m")} for number, query in enumerate(QUERIES)]
    (tmp_path / "rules.yaml").write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    subprocess.run(["promtool", "check", "rules", tmp_path / "rules.yaml"], check=True)
