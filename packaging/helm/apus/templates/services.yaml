{{- $name := include "apus.name" . }}
apiVersion: v1
kind: Service
metadata:
  {{- include "apus.metadata" (list . $name) | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "apus.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "apus.metadata" (list . (print $name "-headless")) | nindent 2 }}
spec:
  clusterIP: None
  # Members must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "apus.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
    - {name: metrics, port: 2381, targetPort: metrics}
{{- if not .Values.maintenance }}
---
# The preStop hook reads this name. Without it, pods stop regardless of the quorum.
apiVersion: v1
kind: Service
metadata:
  {{- include "apus.metadata" (list . (print $name "-ready")) | nindent 2 }}
spec:
  clusterIP: None
  selector:
    {{- include "apus.selector" . | nindent 4 }}
  ports:
    - {name: peer, port: 2380, targetPort: peer}
{{- end }}
