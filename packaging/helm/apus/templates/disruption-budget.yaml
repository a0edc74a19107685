{{- /* A smaller cluster can spare no member, so its budget would block every drain of a node. */}}
{{- if ge (int .Values.replicaCount) 3 }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "apus.metadata" (list . (include "apus.name" .)) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "apus.selector" . | nindent 6 }}
{{- end }}
