{{- /*
Refuses changes that the running cluster would not survive. Without a connection to Kubernetes, as
in `helm template`, lookup finds nothing.
*/ -}}
{{- define "apus.checkChanges" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "apus.name" .) -}}
  {{- $container := first .spec.template.spec.containers -}}
  {{- $variables := dict -}}
  {{- range $container.env }}{{ $_ := set $variables .name .value }}{{ end -}}
  {{- $change := dict "root" $ "old" . "variables" $variables "wasRunning" (hasKey $container "readinessProbe") -}}
  {{- $_ := set $change "isForced" (eq (int $.Values.forceRollout) $.Release.Revision) -}}
  {{- /* The last two advise deleting the StatefulSet, after which nothing can be compared. */ -}}
  {{- range list "Shrinking" "Domain" "Authentication" "Issuer" "Quorum" "Progress" "Storage" -}}
    {{- include (print "apus.check" .) $change -}}
  {{- end -}}
{{- else -}}
  {{- if .Release.IsUpgrade }}{{ include "apus.checkName" . }}{{ end -}}
{{- end -}}
{{- end -}}

{{- define "apus.checkName" -}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
  {{- $notes := .metadata.annotations | default dict -}}
  {{- /* A parent chart may include this one several times, under different aliases. */ -}}
  {{- if and (hasKey $notes "apus/members") (eq (get $notes "meta.helm.sh/release-name") $.Release.Name) (eq (dig "apus/chart" "apus" $notes) $.Chart.Name) -}}
    {{- fail (printf "another name would replace the cluster with an empty one; set fullnameOverride=%s, or see docs/deploy/helm.md#move-from-another-chart" .metadata.name) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "apus.checkShrinking" -}}
{{- $wanted := include "apus.podCount" .root | int -}}
{{- $pods := int .old.spec.replicas -}}
{{- $members := dig "metadata" "annotations" "apus/members" $pods .old | int -}}
{{- if and (lt $wanted $pods) (not .root.Values.forceShrink) -}}
  {{- if lt $wanted $members -}}
    {{- fail (printf "members must leave the cluster before their pods are deleted; upgrade with shrinkFrom=%d first, and then with shrinkFrom=0" $pods) -}}
  {{- end -}}
  {{- /* A pod that was told to leave becomes ready when its member has left. */ -}}
  {{- $observed := eq (int .old.status.observedGeneration) (int .old.metadata.generation) -}}
  {{- $told := ge (int .old.status.updatedReplicas) (int (sub $pods $members)) -}}
  {{- if not (and $observed $told (eq (int .old.status.readyReplicas) $pods)) -}}
    {{- fail (printf "members are still leaving the cluster; wait for `kubectl rollout status statefulset/%s`, or see docs/deploy/helm.md#scale" .old.metadata.name) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- /* A cluster that never became ready may have been installed with the wrong domain. */ -}}
{{- define "apus.checkDomain" -}}
{{- $isSame := hasSuffix (printf ".%s:2380" (include "apus.domain" .root)) .variables.ETCD_INITIAL_ADVERTISE_PEER_URLS -}}
{{- if and .wasRunning .old.status.readyReplicas (not $isSame) -}}
  {{- fail "the members have stored each other's URLs; keep clusterDomain, or change it during a restore: docs/deploy/helm.md#restore-the-cluster" -}}
{{- end -}}
{{- end -}}

{{- /* Kubernetes rewrites quantities, for example 1.5Gi as 1536Mi. */ -}}
{{- define "apus.bytes" -}}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- mulf (regexFind "^[0-9.]+" .) (regexFind "[A-Za-z]+$" . | get $units) | int64 -}}
{{- end -}}

{{- define "apus.checkStorage" -}}
{{- $claim := (first .old.spec.volumeClaimTemplates).spec -}}
{{- $storage := .root.Values.storage -}}
{{- $isResized := ne (include "apus.bytes" $claim.resources.requests.storage) (include "apus.bytes" $storage.size) -}}
{{- if or $isResized (ne (get $claim "storageClassName") (get $storage "className")) -}}
  {{- fail (printf "Kubernetes cannot change the storage of a StatefulSet; keep storage.size=%s and storage.className=%q, or first run `kubectl -n %s delete statefulset %s --cascade=orphan`, and see docs/deploy/helm.md#grow-the-volumes" $claim.resources.requests.storage (get $claim "storageClassName") .old.metadata.namespace .old.metadata.name) -}}
{{- end -}}
{{- end -}}

{{- define "apus.checkAuthentication" -}}
{{- $auth := .root.Values.auth -}}
{{- if and .variables.ETCD_AUTH_FILE (not $auth.enabled) (not $auth.disabledInCluster) -}}
  {{- $login := empty .variables.ETCDCTL_CERT | ternary " --user root:PASSWORD" "" -}}
  {{- fail (printf "the cluster's data would keep authentication enabled; first run `kubectl -n %s exec %s-0 -- apusctl auth disable%s`, and then upgrade with auth.disabledInCluster=true as well" .old.metadata.namespace .old.metadata.name $login) -}}
{{- end -}}
{{- /* An old pod that restarts enables authentication again, so root must still be able to log in. */ -}}
{{- if and .variables.ETCD_AUTH_FILE .variables.ETCDCTL_CERT (not $auth.enabled) (ne .root.Values.tls.clients "mutual") -}}
  {{- fail "turn off authentication first, and change tls.clients in a second upgrade; see docs/deploy/helm.md#change-values" -}}
{{- end -}}
{{- end -}}

{{- define "apus.checkIssuer" -}}
{{- $issuer := include "apus.issuer" .root -}}
{{- $old := dig "metadata" "annotations" "apus/issuer" $issuer .old -}}
{{- if and .wasRunning .old.status.readyReplicas (ne $old $issuer) -}}
  {{- fail "another issuer replaces the CAs, which running members and clients would reject; first upgrade with maintenance=true alone, and see docs/deploy/helm.md#change-values" -}}
{{- end -}}
{{- end -}}

{{- /*
A rollout replaces pods from the highest number down, and waits only for those that it has replaced.
So a pod that is not ready matters if a ready one has a higher number.
*/ -}}
{{- define "apus.checkQuorum" -}}
{{- $members := dig "metadata" "annotations" "apus/members" .old.spec.replicas .old | int -}}
{{- $unready := list -}}
{{- $skipped := list -}}
{{- range until $members -}}
  {{- $name := printf "%s-%d" $.old.metadata.name . -}}
  {{- $isReady := false -}}
  {{- range lookup "v1" "Pod" $.old.metadata.namespace $name | dig "status" "conditions" list -}}
    {{- if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = true }}{{ end -}}
  {{- end -}}
  {{- if $isReady }}{{ $skipped = $unready }}{{ else }}{{ $unready = append $unready $name }}{{ end -}}
{{- end -}}
{{- $canSpareNone := eq (sub $members (len $skipped)) (add1 (div $members 2)) -}}
{{- if and .wasRunning $skipped $canSpareNone (not .root.Values.maintenance) (not .isForced) -}}
  {{- fail (printf "the quorum needs all other pods while %s is not ready; wait for it or repair it. If this upgrade is the repair, set forceRollout=%d, and then delete that pod" (join " or " $skipped) .root.Release.Revision) -}}
{{- end -}}
{{- end -}}

{{- /* A rollout waits for the first pod that it replaces, which is never ready while the others cannot start. */ -}}
{{- define "apus.checkProgress" -}}
{{- if not (or .old.status.readyReplicas .root.Values.maintenance .isForced) -}}
  {{- $set := .old.metadata -}}
  {{- range $number := sub .old.spec.replicas 1 | int | until -}}
    {{- range lookup "v1" "Pod" $set.namespace (printf "%s-%d" $set.name $number) | dig "status" "containerStatuses" list -}}
      {{- $reason := dig "state" "waiting" "reason" "" . -}}
      {{- if regexMatch "Err|BackOff|Invalid" $reason -}}
        {{- fail (printf "no pod is ready (%s), so a rollout would wait for a quorum forever; run `kubectl -n %s delete statefulset %s`, which keeps the volumes, and repeat this upgrade" $reason $set.namespace $set.name) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
