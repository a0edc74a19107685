# The configuration of docs/deploy/production.md. Three voters, mutual TLS, authentication and
# automatic membership are the chart's defaults. packaging/production/settings explains the flags.
flags:
  max-learners: 3
  space-policy: auto
  auto-compaction-retention: 1h

# The loss of one node must not cost the quorum.
antiAffinity: required

# Create this claim and this Secret first, as values.yaml describes them.
backup:
  to: file:///backup
  claimName: apus-backup
  encryptionKeySecret: apus-backup-key

# Nothing else reports a failed member or backup. Both need the Prometheus operator.
monitoring:
  serviceMonitor: true
  alerts: true
