{{- /* Refuses combinations of values that values.schema.json could not explain. */ -}}
{{- define "apus.checkValues" -}}
{{- $name := include "apus.name" . -}}
{{- /* Kubernetes adds 11 characters to the name in a pod's label, which may have 63. */ -}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,50}[a-z0-9])?$" $name) -}}
  {{- fail (printf "%q cannot name a StatefulSet and a Service; set fullnameOverride to at most 52 lowercase letters, digits and hyphens that begin with a letter" $name) -}}
{{- end -}}
{{- if and .Values.maintenance (include "apus.isShrinking" .) -}}
  {{- fail "members cannot leave during maintenance; set shrinkFrom=0 or maintenance=false" -}}
{{- end -}}

{{- $auth := .Values.auth -}}
{{- $mutual := eq .Values.tls.clients "mutual" -}}
{{- if and $auth.enabled (not $mutual) (not $auth.rootPasswordSecret) -}}
  {{- fail "without client certificates, root needs a password; set auth.rootPasswordSecret or auth.enabled=false" -}}
{{- end -}}
{{- if and (not $auth.enabled) (or $auth.rootPasswordSecret $auth.users $auth.roles) -}}
  {{- fail "auth.rootPasswordSecret, auth.users and auth.roles need auth.enabled=true" -}}
{{- end -}}
{{- if and $auth.enabled $auth.disabledInCluster -}}
  {{- fail "auth.enabled=true enables authentication again; set auth.disabledInCluster=false" -}}
{{- end -}}
{{- $roles := list "root" -}}
{{- range $auth.roles -}}
  {{- if has .name $roles }}{{ fail (printf "auth.roles has %q twice" .name) }}{{ end -}}
  {{- $roles = append $roles .name -}}
{{- end -}}
{{- $users := list -}}
{{- range $user := $auth.users -}}
  {{- if has .name $users }}{{ fail (printf "auth.users has %q twice" .name) }}{{ end -}}
  {{- $users = append $users .name -}}
  {{- if and .certificateSecret (not $mutual) -}}
    {{- fail (printf "the certificateSecret of the user %q needs tls.clients=mutual" .name) -}}
  {{- end -}}
  {{- range .roles -}}
    {{- if not (has . $roles) -}}
      {{- fail (printf "the user %q has the role %q, which is not in auth.roles" $user.name .) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

{{- $secrets := list -}}
{{- range $ca, $certificates := include "apus.certificates" . | fromYaml -}}
  {{- $secrets = append $secrets $ca -}}
  {{- range $certificates }}{{ $secrets = append $secrets .secret }}{{ end -}}
{{- end -}}
{{- if ne (len $secrets) (len (uniq $secrets)) -}}
  {{- fail (printf "each certificateSecret needs a name of its own, but the Secrets would be %s" (join ", " $secrets)) -}}
{{- end -}}

{{- $issuers := include "apus.ownIssuers" . | fromYaml | values -}}
{{- if and $issuers (ne .Values.tls.issuer "cert-manager") -}}
  {{- fail "tls.clientIssuerRef and tls.peerIssuerRef need tls.issuer=cert-manager" -}}
{{- end -}}
{{- if ne (len $issuers) (len (uniq $issuers)) -}}
  {{- fail "with one issuer for both, any client could join the cluster as a member; remove tls.peerIssuerRef" -}}
{{- end -}}

{{- $backup := .Values.backup -}}
{{- if and (hasPrefix "file:" ($backup.to | default "")) (not $backup.claimName) -}}
  {{- fail "a backup to a folder needs a volume; set backup.claimName" -}}
{{- end -}}
{{- if and $backup.s3.credentialsSecret $backup.s3.webIdentity.roleARN -}}
  {{- fail "set either backup.s3.credentialsSecret or backup.s3.webIdentity.roleARN" -}}
{{- end -}}

{{- $settings := include "apus.settings" . | fromYaml -}}
{{- range $flag, $_ := .Values.flags -}}
  {{- if eq $flag "force-new-cluster" -}}
    {{- fail "flags.force-new-cluster would turn each pod into a cluster of its own; see docs/deploy/helm.md#restore-the-cluster" -}}
  {{- end -}}
  {{- if or (hasKey $settings $flag) (eq $flag "config-file") -}}
    {{- fail (printf "flags.%s would replace a setting of the chart; remove it" $flag) -}}
  {{- end -}}
{{- end -}}

{{- $variables := list -}}
{{- range include "apus.environment" . | fromYamlArray }}{{ $variables = append $variables .name }}{{ end -}}
{{- range .Values.extraEnv -}}
  {{- if or (has .name $variables) (hasPrefix "ETCD_" .name) -}}
    {{- fail (printf "extraEnv must not set %s; the chart's variables are fixed, and the server's settings belong in flags" .name) -}}
  {{- end -}}
{{- end -}}
{{- $volumes := include "apus.files" . | fromYaml | keys | concat (list "data" "tmp" "backup") -}}
{{- range .Values.extraVolumes -}}
  {{- if has .name $volumes }}{{ fail (printf "the chart has a volume named %s; rename it in extraVolumes" .name) }}{{ end -}}
{{- end -}}
{{- range .Values.extraVolumeMounts -}}
  {{- if regexMatch "^/var/lib/apus($|/data($|/))" (clean .mountPath) -}}
    {{- fail (printf "a volume at %s would hide the member's data; choose another mountPath" .mountPath) -}}
  {{- end -}}
{{- end -}}
{{- end -}}
