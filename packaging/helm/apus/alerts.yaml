# Alerting rules for Prometheus: docs/operate/monitoring.md#alerts. The Helm chart installs the same rules.
# They expect one scrape job, named apus-etcd or apus, for the members of one cluster.
groups:
  - name: apus-availability
    rules:
      - alert: ApusMemberDown
        expr: up{job=~"apus|apus-etcd"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot reach the member {{ $labels.instance }}.
          description: Run `apusctl doctor`, and read the member's server log.
      - alert: ApusMemberUnreachable
        # A member without a pod has no `up` series, so this rule relies on its peers. A removed member is not known.
        expr: >-
          count by (namespace, job, Remote) (
          (etcd_network_active_peers{job=~"apus|apus-etcd"} == 0 and etcd_network_known_peers{job=~"apus|apus-etcd"} == 1)
          and on (namespace, job, instance) etcd_server_has_leader{job=~"apus|apus-etcd"} == 1)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Members of {{ $labels.job }} have no connection to the member with the ID {{ $labels.Remote }}.
          description: Run `apusctl doctor`. In Kubernetes, look for a pod that is Pending or missing.
      - alert: ApusNoMembers
        expr: absent(up{job=~"apus|apus-etcd"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus finds no member of Apus, so no other alert can fire.
          description: Check that the pods exist, and that the scrape job has the name that these rules select.
      - alert: ApusNoLeader
        # `up` is part of it, because members that are down report nothing.
        expr: count by (namespace, job) (up{job=~"apus|apus-etcd"}) unless on (namespace, job) etcd_server_has_leader{job=~"apus|apus-etcd"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No member of {{ $labels.job }} has a leader, so the cluster accepts no writes.
          description: Bring back a majority of the members, or see docs/operate/disaster-recovery.md.
      - alert: ApusMemberWithoutLeader
        # A member that waits to join is up, but may not report the metric.
        expr: up{job=~"apus|apus-etcd"} == 1 unless on (namespace, job, instance) etcd_server_has_leader{job=~"apus|apus-etcd"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The member {{ $labels.instance }} runs, but has no leader.
          description: It is cut off, waits to join, or was removed. Its server log says which.
      - alert: ApusAlarmActive
        expr: max by (namespace, job, alarm_type) (etcd_debugging_server_alarms{job=~"apus|apus-etcd"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The alarm {{ $labels.alarm_type }} is active, so {{ $labels.job }} refuses writes.
          description: For NOSPACE, see docs/operate/space.md. For CORRUPT, see docs/operate/corruption.md.
      - alert: ApusFrequentLeaderChanges
        expr: max by (namespace, job) (increase(etcd_server_leader_changes_seen_total{job=~"apus|apus-etcd"}[15m])) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The leader of {{ $labels.job }} has changed more than five times in 15 minutes.
          description: Check the disks, the network and the CPU limits; see docs/deploy/tuning.md.

  - name: apus-resources
    rules:
      - alert: ApusSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~"apus|apus-etcd"}[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The p99 of WAL fsyncs on {{ $labels.instance }} is {{ $value | humanizeDuration }}.
          description: Give the member a faster disk, or one of its own; see docs/deploy/tuning.md.
      - alert: ApusSlowMember
        expr: avg_over_time(apus_member_slow{job=~"apus|apus-etcd"}[5m]) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.cause }} of {{ $labels.instance }} is much slower than that of the other members.
          description: Clients may not notice it yet, but a cluster of three has no reserve left; see docs/operate/slow-members.md.
      - alert: ApusQuotaNearlyUsed
        expr: etcd_mvcc_db_total_size_in_bytes{job=~"apus|apus-etcd"} / etcd_server_quota_backend_bytes{job=~"apus|apus-etcd"} > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The member {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its space quota.
          description: At the quota, the cluster refuses writes. See docs/operate/space.md.
      - alert: ApusPrefixQuotaNearlyUsed
        # Every member reports the use of the whole cluster.
        expr: max by (namespace, job, prefix, resource) (apus_prefix_quota_used{job=~"apus|apus-etcd"} / apus_prefix_quota_limit{job=~"apus|apus-etcd"}) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The prefix {{ $labels.prefix }} uses {{ $value | humanizePercentage }} of its {{ $labels.resource }} quota.
          description: At the quota, writes under this prefix are refused, or delayed in the case of a write rate. See docs/operate/quotas.md.
      - alert: ApusDiskFull
        expr: apus_disk_full{job=~"apus|apus-etcd"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A disk of {{ $labels.instance }} refuses writes for lack of space.
          description: Enlarge the volume, or raise its disk quota; see docs/operate/space.md.
      - alert: ApusDiskNearlyFull
        # A defragmentation, or a snapshot from the leader, needs space for a second copy of the store.
        expr: >-
          apus_disk_free_bytes{job=~"apus|apus-etcd"}
          < on (namespace, job, instance) group_left () etcd_mvcc_db_total_size_in_use_in_bytes{job=~"apus|apus-etcd"} + 256e6
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.use }} disk of {{ $labels.instance }} has {{ $value | humanize }}B left.
          description: Enlarge the disk, or move other files off it. See docs/operate/space.md.
      - alert: ApusFileDescriptorsNearlyUsed
        expr: process_open_fds{job=~"apus|apus-etcd"} / process_max_fds{job=~"apus|apus-etcd"} > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The member {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors.
          description: Raise its limit, or find the client that leaks connections.
      - alert: ApusAuditLinesLost
        expr: increase(apus_audit_lost_lines_total{job=~"apus|apus-etcd"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: The member {{ $labels.instance }} has served calls that are missing from its audit log.
          description: The disk of --audit-log is full or too slow. Free space, or move the file to another disk.
      - alert: ApusCertificateExpiresSoon
        expr: apus_certificate_expiry_timestamp_seconds{job=~"apus|apus-etcd"} - time() < 21 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }} in {{ $labels.path }} on {{ $labels.instance }} expires within 21 days."
          description: Renew the certificate and replace the file. No restart is needed.
      - alert: ApusCertificateExpiresVerySoon
        expr: apus_certificate_expiry_timestamp_seconds{job=~"apus|apus-etcd"} - time() < 7 * 86400
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.subject }} in {{ $labels.path }} on {{ $labels.instance }} expires within 7 days, or has expired."
          description: Renew the certificate and replace the file. No restart is needed.

  - name: apus-damage
    rules:
      - alert: ApusDataDamaged
        expr: apus_store_damaged{job=~"apus|apus-etcd"} == 1 or apus_wal_damaged{job=~"apus|apus-etcd"} == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The member {{ $labels.instance }} has damaged data that it has not repaired.
          description: Its server log gives the reason. See docs/operate/corruption.md.
      - alert: ApusHistoryConflict
        expr: apus_history_conflict{job=~"apus|apus-etcd"} == 1
        labels: {severity: critical}
        annotations:
          summary: The member {{ $labels.instance }} and others have committed different entries.
          description: Keep all data directories. See docs/operate/disaster-recovery.md.
      - alert: ApusMemberRepaired
        expr: time() - apus_repair_last_timestamp_seconds{job=~"apus|apus-etcd"} < 3600
        labels: {severity: warning}
        annotations:
          summary: The member {{ $labels.instance }} has repaired damaged data within the last hour.
          description: Check its disk and memory, and replace them if this happens again.
      - alert: ApusHashMismatch
        expr: apus_hash_mismatch{job=~"apus|apus-etcd"} == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The member {{ $labels.instance }} reports that the members' data differs.
          description: See docs/operate/corruption.md.

  - name: apus-backup
    rules:
      - alert: ApusLearnerLagging
        expr: apus_learner_lag_seconds{job=~"apus|apus-etcd"} > 60
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The permanent learner {{ $labels.instance }} may lack the writes of the last {{ $value | humanizeDuration }}.
          description: Check its disk and its link to the leader.
      - alert: ApusBackupLagging
        expr: max by (namespace, job) (apus_backup_lag_seconds{job=~"apus|apus-etcd"} and apus_backup_enabled{job=~"apus|apus-etcd"} == 1 unless apus_backup_lag_seconds{job=~"apus|apus-etcd"} <= apus_backup_interval_seconds{job=~"apus|apus-etcd"} + 60) > 60
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The backup of {{ $labels.job }} lacks the writes of the last {{ $value | humanizeDuration }}.
          description: Check that the target is reachable and has space. The server log has its errors.
      - alert: ApusBackupNotRestorable
        expr: max by (namespace, job) (apus_backup_restorable{job=~"apus|apus-etcd"} and apus_backup_enabled{job=~"apus|apus-etcd"} == 1) == 0
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: The backup of {{ $labels.job }} has no full snapshot from which to reach its newest entries.
          description: The server log says why the snapshot fails.
      - alert: ApusBackupUnreadable
        expr: max by (namespace, job) (apus_backup_read_back_failed{job=~"apus|apus-etcd"}) == 1
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: A file that a restore of {{ $labels.job }} needs cannot be read back from the backup.
          description: Run `apusctl backup check` for the reason.
      - alert: ApusBackupLost
        expr: max by (namespace, job) (apus_backup_lost{job=~"apus|apus-etcd"}) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The backup target of {{ $labels.job }} has lost files, so earlier points cannot be restored.
          description: Mount its volume or put the files back, and run `apusctl backup check`. If they are gone for good, run `apusctl backup accept-loss`.
      - alert: ApusBackupUpkeepFailing
        # The range bridges restarts and changes of leader. The duration allows for one hourly retry.
        expr: max by (namespace, job) (max_over_time(apus_backup_upkeep_failed{job=~"apus|apus-etcd"}[10m])) == 1
        for: 90m
        labels: {severity: warning}
        annotations:
          summary: The backup of {{ $labels.job }} keeps failing to take snapshots, delete old files or merge small files.
          description: The server log has the errors. Check the target's space and the permission to delete.
      - alert: ApusBackupSettingsDiffer
        expr: apus_backup_settings_differ{job=~"apus|apus-etcd"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The member {{ $labels.instance }} writes no backup, because its key or retention is not the target's.
          description: Correct its settings, or give all members the new ones and run `apusctl backup reconfigure`.
      - alert: ApusBackupFailing
        expr: sum by (namespace, job) (increase(apus_backup_failures_total{job=~"apus|apus-etcd"}[15m])) > 10
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Requests of {{ $labels.job }} to its backup target keep failing.
          description: The server log has the errors. Check the target's permissions and space.
      - alert: ApusBackupGap
        expr: sum by (namespace, job) (increase(apus_backup_gaps_total{job=~"apus|apus-etcd"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: The backup of {{ $labels.job }} has a new gap, within which no point can be restored.
          description: Run `apusutl backup list` to see it. The target was unavailable or too slow, or has lost a file.
      - alert: ApusBackupNotOnAllMembers
        expr: stddev by (namespace, job) (apus_backup_enabled{job=~"apus|apus-etcd"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Only some members of {{ $labels.job }} have --backup-to.
          description: Give all members the same backup settings.
  - name: apus-way-back
    rules:
      - alert: ApusWayBackClosed
        expr: apus_way_back_open{job=~"apus|apus-etcd"} == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: etcd {{ $labels.release }} cannot start on the data directory of {{ $labels.instance }}.
          description: Do not go back to etcd now. Run `apusctl doctor`, and check the free disk space.
      - alert: ApusEtcdDatabaseStale
        expr: apus_etcd_db_export_failing{job=~"apus|apus-etcd"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The member {{ $labels.instance }} cannot update member/snap/db, so copies of that file lack writes.
          description: The server log names the cause, which is usually a lack of disk space.
