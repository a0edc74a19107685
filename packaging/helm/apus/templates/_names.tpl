{{- define "apus.name" -}}
{{- $release := .Release.Name -}}
{{- .Values.fullnameOverride | default (contains "apus" $release | ternary $release (print $release "-apus")) -}}
{{- end -}}

{{- /* A pod's DNS name is its own name, followed by this domain. */ -}}
{{- define "apus.domain" -}}
{{ include "apus.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "apus.clientScheme" -}}
{{ eq .Values.tls.clients "none" | ternary "http" "https" }}
{{- end -}}

{{- /* Pods beyond replicaCount run members that are leaving. */ -}}
{{- define "apus.podCount" -}}
{{ max .Values.replicaCount .Values.shrinkFrom }}
{{- end -}}

{{- /* Empty for false. */ -}}
{{- define "apus.isShrinking" -}}
{{ if gt (int .Values.shrinkFrom) (int .Values.replicaCount) }}true{{ end }}
{{- end -}}

{{- define "apus.selector" -}}
app.kubernetes.io/name: apus
app.kubernetes.io/instance: {{ include "apus.name" . | quote }}
{{- end -}}

{{- /* The metadata of a resource. Takes the root context and the resource's name. */ -}}
{{- define "apus.metadata" -}}
{{- $root := first . -}}
name: {{ last . | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "apus.selector" $root | nindent 2 }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
  app.kubernetes.io/version: {{ $root.Chart.AppVersion | quote }}
{{- end -}}
