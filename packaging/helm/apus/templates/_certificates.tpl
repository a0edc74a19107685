{{- /*
The certificates of a release, by the name of their CA. Peers have a CA of their own, because the
holder of a peer certificate can join the cluster. The wildcard covers pods that are added later.
*/ -}}
{{- define "apus.certificates" -}}
{{- $name := include "apus.name" . -}}
{{- $pods := printf "*.%s" (include "apus.domain" .) -}}
{{- $service := printf "%s.%s" $name .Release.Namespace -}}
{{- $tls := .Values.tls -}}
{{ $name }}-peer-ca:
  - {secret: {{ $name }}-peer, commonName: {{ $name }} peer, dnsNames: [{{ quote $pods }}]}
{{- if ne $tls.clients "none" }}
{{ $name }}-client-ca:
  - secret: {{ $name }}-server
    commonName: {{ $name }} server
    {{- $names := list $pods $name $service (print $service ".svc") (print $service ".svc." .Values.clusterDomain) "localhost" }}
    dnsNames: {{ concat $names ($tls.dnsNames | default list) | toJson }}
    ipAddresses: {{ prepend ($tls.ipAddresses | default list) "127.0.0.1" | toJson }}
{{- end }}
{{- if eq $tls.clients "mutual" }}
  - {secret: {{ $name }}-root, commonName: root}
  {{- range .Values.auth.users }}
  {{- if .certificateSecret }}
  - {secret: {{ quote .certificateSecret }}, commonName: {{ toJson .name }}}
  {{- end }}
  {{- end }}
{{- end }}
{{- end -}}

{{- /* 30 years, so that a CA outlives the certificates that it renews. */ -}}
{{- define "apus.caValidityDays" }}10950{{ end -}}

{{- /* The user's own issuers of cert-manager, by the name of the CA that each replaces. */ -}}
{{- define "apus.ownIssuers" -}}
{{- range $side := list "client" "peer" }}
{{- with get $.Values.tls (print $side "IssuerRef") }}
{{ include "apus.name" $ }}-{{ $side }}-ca: {{ merge (deepCopy .) (dict "kind" "Issuer" "group" "cert-manager.io") | toJson }}
{{- end }}
{{- end }}
{{- end -}}

{{- /* A text that changes whenever the certificates would come from other CAs. */ -}}
{{- define "apus.issuer" -}}
{{ .Values.tls.issuer }}{{ include "apus.ownIssuers" . }}
{{- end -}}
