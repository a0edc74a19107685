{{- $policy := .Values.networkPolicy | default dict }}
{{- if $policy.enabled }}
{{- $members := dict "matchLabels" (include "apus.selector" . | fromYaml) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "apus.metadata" (list . (include "apus.name" .)) | nindent 2 }}
spec:
  podSelector: {{ toJson $members }}
  policyTypes: [Ingress]
  ingress:
    - from: [podSelector: {{ toJson $members }}]
      ports: [port: 2379, port: 2380, port: 2381]
    {{- /* An empty list would admit everybody, so it stands for the pods of this namespace. */}}
    {{- range $port, $sources := dict "2379" $policy.clients "2381" $policy.metrics }}
    - from: {{ $sources | default (list (dict "podSelector" dict)) | toJson }}
      ports: [port: {{ $port }}]
    {{- end }}
{{- end }}
