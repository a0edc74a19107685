# It has no permissions in Kubernetes. It is the identity with which the pods reach a backup target.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "apus.metadata" (list . (include "apus.name" .)) | nindent 2 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
automountServiceAccountToken: false
