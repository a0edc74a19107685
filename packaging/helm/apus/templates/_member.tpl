{{- /* Escapes a user's text for a container's args and env, where Kubernetes expands $(NAME). */ -}}
{{- define "apus.literal" -}}
{{- /* toJson, because Helm prints large numbers with an exponent. */ -}}
{{- kindIs "string" . | ternary . (toJson .) | replace "$" "$$" -}}
{{- end -}}

{{- /* The flags that the chart sets, by name. They are the same in all pods and at every start. */ -}}
{{- define "apus.settings" -}}
{{- $name := include "apus.name" . -}}
{{- $domain := include "apus.domain" . -}}
{{- $scheme := include "apus.clientScheme" . -}}
{{- $peers := list -}}
{{- $leaving := list -}}
{{- range include "apus.podCount" . | int | until -}}
  {{- $pod := printf "%s-%d" $name . -}}
  {{- $peers = append $peers (printf "%s=https://%s.%s:2380" $pod $pod $domain) -}}
  {{- if ge . (int $.Values.replicaCount) }}{{ $leaving = append $leaving $pod }}{{ end -}}
{{- end -}}
name: $(POD_NAME)
membership: auto
initial-cluster: {{ join "," $peers }}
{{- if not (hasKey (.Values.flags | default dict) "initial-cluster-token") }}
initial-cluster-token: {{ $domain }}
{{- end }}
{{- with $leaving }}
leaving-members: {{ join "," . }}
{{- end }}
# A subdirectory, because the root of a volume belongs to root and may hold lost+found.
data-dir: /var/lib/apus/data
listen-client-urls: {{ $scheme }}://0.0.0.0:2379
advertise-client-urls: {{ $scheme }}://$(POD_NAME).{{ $domain }}:2379
listen-peer-urls: https://0.0.0.0:2380
initial-advertise-peer-urls: https://$(POD_NAME).{{ $domain }}:2380
# The kubelet has no client certificate, so probes use this port. It serves no keys.
listen-metrics-urls: http://0.0.0.0:2381
peer-cert-file: /etc/apus/peer/tls.crt
peer-key-file: /etc/apus/peer/tls.key
peer-trusted-ca-file: /etc/apus/peer/ca.crt
peer-client-cert-auth: "true"
# A pod's address changes with each start, and DNS follows late. The peer CA signs only members.
peer-skip-client-san-verification: "true"
{{- if ne .Values.tls.clients "none" }}
cert-file: /etc/apus/server/tls.crt
key-file: /etc/apus/server/tls.key
{{- end }}
{{- if eq .Values.tls.clients "mutual" }}
trusted-ca-file: /etc/apus/server/ca.crt
client-cert-auth: "true"
{{- end }}
{{- if .Values.auth.enabled }}
auth-file: /etc/apus/auth/auth.yaml
{{- end }}
{{- $backup := .Values.backup }}
{{- if $backup.to }}
{{- range $flag, $value := dict
  "to" $backup.to "interval" $backup.interval "retention" $backup.retention "snapshot-interval" $backup.snapshotInterval
  "s3-endpoint" $backup.s3.endpoint "s3-region" $backup.s3.region "s3-addressing" $backup.s3.addressing
  "s3-kms-key-id" $backup.s3.kmsKeyID
  "s3-ca-file" (and $backup.s3.caSecret "/etc/apus/backup-ca/ca.crt")
  "key-file" (and $backup.encryptionKeySecret "/etc/apus/backup-key/key") }}
{{- with $value }}
backup-{{ $flag }}: {{ include "apus.literal" . | quote }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{- /* Settings are variables and not arguments, so that commands under `kubectl exec` can use them. */ -}}
{{- define "apus.environment" -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: POD_IP
  valueFrom: {fieldRef: {fieldPath: status.podIP}}
{{- range $flag, $value := include "apus.settings" . | fromYaml }}
- name: ETCD_{{ $flag | upper | replace "-" "_" }}
  value: {{ quote $value }}
{{- end }}
- {name: TMPDIR, value: /tmp}
{{- if ne .Values.tls.clients "none" }}
- {name: ETCDCTL_CACERT, value: /etc/apus/server/ca.crt}
{{- end }}
{{- if eq .Values.tls.clients "mutual" }}
- {name: ETCDCTL_CERT, value: /etc/apus/root/tls.crt}
- {name: ETCDCTL_KEY, value: /etc/apus/root/tls.key}
{{- end }}
{{- with .Values.backup.s3.webIdentity.roleARN }}
- {name: AWS_ROLE_ARN, value: {{ include "apus.literal" . | quote }}}
- {name: AWS_WEB_IDENTITY_TOKEN_FILE, value: /etc/apus/web-identity/token}
{{- end }}
{{- end -}}

{{- /* The content of --auth-file. A user's position in the list names the password file. */ -}}
{{- define "apus.authFile" -}}
{{- $users := list -}}
{{- range $index, $user := include "apus.users" . | fromJsonArray -}}
  {{- $entry := pick $user "name" "roles" -}}
  {{- if $user.passwordSecret -}}
    {{- $_ := set $entry "password-file" (printf "/etc/apus/auth/password-%d" $index) -}}
  {{- end -}}
  {{- $users = append $users $entry -}}
{{- end -}}
{{- dict "users" $users "roles" .Values.auth.roles | toJson -}}
{{- end -}}

{{- define "apus.users" -}}
{{- $root := dict "name" "root" "roles" (list "root") "passwordSecret" .Values.auth.rootPasswordSecret -}}
{{- prepend (.Values.auth.users | default list) $root | toJson -}}
{{- end -}}

{{- /* The read-only volumes, by their directory in /etc/apus. Each is a list of projected sources. */ -}}
{{- define "apus.files" -}}
{{- $name := include "apus.name" . -}}
peer: [secret: {name: {{ $name }}-peer}]
{{- if ne .Values.tls.clients "none" }}
server: [secret: {name: {{ $name }}-server}]
{{- end }}
{{- if eq .Values.tls.clients "mutual" }}
root: [secret: {name: {{ $name }}-root}]
{{- end }}
{{- if .Values.auth.enabled }}
auth:
  # An annotation and not a ConfigMap, so that the file always matches the pod's password files,
  # and so that a change restarts the pods.
  - downwardAPI:
      items: [{path: auth.yaml, fieldRef: {fieldPath: "metadata.annotations['apus/auth-file']"}}]
  {{- range $index, $user := include "apus.users" . | fromJsonArray }}
  {{- with $user.passwordSecret }}
  - secret: {name: {{ quote . }}, items: [{key: password, path: password-{{ $index }}}]}
  {{- end }}
  {{- end }}
{{- end }}
{{- with .Values.backup.encryptionKeySecret }}
backup-key: [secret: {name: {{ quote . }}, items: [{key: key, path: key}]}]
{{- end }}
{{- with .Values.backup.s3.caSecret }}
backup-ca: [secret: {name: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}]
{{- end }}
{{- if .Values.backup.s3.webIdentity.roleARN }}
web-identity: [serviceAccountToken: {path: token, audience: {{ quote .Values.backup.s3.webIdentity.audience }}}]
{{- end }}
{{- end -}}
