{{- if eq .Values.tls.issuer "cert-manager" }}
{{- $selfSigned := printf "%s-self-signed" (include "apus.name" .) }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "apus.metadata" (list . $selfSigned) | nindent 2 }}
spec:
  selfSigned: {}
{{- range $caName, $certificates := include "apus.certificates" . | fromYaml }}
{{- $ownIssuer := get (include "apus.ownIssuers" $ | fromYaml) $caName }}
{{- if not $ownIssuer }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "apus.metadata" (list $ $caName) | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $caName }}
  secretName: {{ $caName }}
  duration: {{ include "apus.caValidityDays" $ | mul 24 }}h0m0s
  # A CA with a new key would not verify the certificates that are in use.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {name: {{ $selfSigned }}}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "apus.metadata" (list $ $caName) | nindent 2 }}
spec:
  ca: {secretName: {{ $caName }}}
{{- end }}
{{- range $certificates }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "apus.metadata" (list $ .secret) | nindent 2 }}
spec:
  {{- omit . "secret" | toYaml | nindent 2 }}
  secretName: {{ quote .secret }}
  duration: {{ mul 24 $.Values.tls.validityDays }}h0m0s
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {{ $ownIssuer | default (dict "name" $caName) | toJson }}
{{- end }}
{{- end }}
{{- end }}
