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
{{- end -}}

{{- /*
Refuses to delete pods whose members are still in the cluster, because that can cost the quorum.
Without a connection to Kubernetes, as in `helm template`, lookup finds nothing.
*/ -}}
{{- define "apus.checkShrinking" -}}
{{- $wanted := include "apus.podCount" . | int -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "apus.name" .) -}}
  {{- $pods := int .spec.replicas -}}
  {{- $members := dig "metadata" "annotations" "apus/members" $pods . | int -}}
  {{- if and (lt $wanted $pods) (not $.Values.forceShrink) -}}
    {{- if lt $wanted $members -}}
      {{- fail (printf "members must leave the cluster before their pods are deleted; upgrade with shrinkFrom=%d first, and then with shrinkFrom=0" $pods) -}}
    {{- end -}}
    {{- /* A pod that was told to leave becomes ready when its member has left. */ -}}
    {{- $observed := eq (int .status.observedGeneration) (int .metadata.generation) -}}
    {{- $told := ge (int .status.updatedReplicas) (int (sub $pods $members)) -}}
    {{- if not (and $observed $told (eq (int .status.readyReplicas) $pods)) -}}
      {{- fail (printf "members are still leaving the cluster; wait for `kubectl rollout status statefulset/%s`, or see docs/deploy/helm.md#scale" .metadata.name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
