{{- $name := include "apus.name" . }}
{{- $metadata := include "apus.metadata" (list . $name) | fromYaml }}
{{- $_ := merge $metadata.labels (.Values.monitoring.labels | default dict) }}
{{- if .Values.monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{ toJson $metadata }}
spec:
  # Only the headless Service has this port. It also lists the members that are not ready.
  endpoints:
    - port: metrics
      {{- with .Values.monitoring.job }}
      relabelings: [{action: replace, targetLabel: job, replacement: {{ quote . }}}]
      {{- end }}
  selector:
    matchLabels:
      {{- include "apus.selector" . | nindent 6 }}
{{- end }}
{{- if .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{ toJson $metadata }}
spec:
  {{- /* The Prometheus operator names a job after its Service. */}}
  {{- $job := printf `job="%s", namespace="%s"` (.Values.monitoring.job | default (print $name "-headless")) .Release.Namespace }}
  {{- .Files.Get "alerts.yaml" | replace `job=~"apus|apus-etcd"` $job | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "apus.metadata" (list . (print $name "-dashboard")) | nindent 2 }}
    grafana_dashboard: "1"
data:
  apus.json: {{ .Files.Get "dashboard.json" | toJson }}
{{- end }}
