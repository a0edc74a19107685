{{- /*
An upgrade keeps the CAs that it finds. It also keeps a certificate, unless its names have changed
or half of its validity has passed. Members reload their certificates without a restart.
*/}}
{{- if eq .Values.tls.issuer "helm" }}
{{- $days := int .Values.tls.validityDays }}
{{- $now := now | unixEpoch | int64 }}
{{- range $caName, $certificates := include "apus.certificates" . | fromYaml }}
  {{- $ca := (lookup "v1" "Secret" $.Release.Namespace $caName).data }}
  {{- if not $ca }}
    {{- $new := genCAWithKey $caName (include "apus.caValidityDays" $ | int) (genPrivateKey "ecdsa") }}
    {{- $ca = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) }}
  {{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "apus.metadata" (list $ $caName) | nindent 2 }}
type: kubernetes.io/tls
data: {{ toJson $ca }}
  {{- range $certificates }}
    {{- $old := lookup "v1" "Secret" $.Release.Namespace .secret }}
    {{- $data := $old.data }}
    {{- $request := list . $days (get $ca "tls.crt") | toJson | sha256sum }}
    {{- $renewAt := dig "metadata" "annotations" "apus/renew-at" 0 $old | int64 }}
    {{- if or (ne $request (dig "metadata" "annotations" "apus/request" "" $old)) (ge $now $renewAt) }}
      {{- $signer := buildCustomCert (get $ca "tls.crt") (get $ca "tls.key") }}
      {{- $new := genSignedCertWithKey .commonName (.ipAddresses | default list) (.dnsNames | default list) $days $signer (genPrivateKey "ecdsa") }}
      {{- $data = dict "tls.crt" (b64enc $new.Cert) "tls.key" (b64enc $new.Key) "ca.crt" (get $ca "tls.crt") }}
      {{- $renewAt = add $now (div (mul $days 86400) 2) }}
    {{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "apus.metadata" (list $ .secret) | nindent 2 }}
  annotations:
    apus/request: {{ quote $request }}
    apus/renew-at: {{ quote $renewAt }}
type: kubernetes.io/tls
data: {{ toJson $data }}
  {{- end }}
{{- end }}
{{- end }}
