{{- include "apus.checkValues" . }}
{{- include "apus.checkChanges" . }}
{{- $name := include "apus.name" . }}
{{- $selector := include "apus.selector" . | fromYaml }}
{{- $files := include "apus.files" . | fromYaml }}
{{- $annotations := .Values.auth.enabled | ternary (dict "apus/auth-file" (include "apus.authFile" .)) dict }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "apus.metadata" (list . $name) | nindent 2 }}
  annotations:
    apus/members: {{ quote .Values.replicaCount }}
    apus/chart: {{ quote .Chart.Name }}
    apus/issuer: {{ include "apus.issuer" . | quote }}
spec:
  replicas: {{ include "apus.podCount" . }}
  serviceName: {{ $name }}-headless
  # No member is ready without a quorum, so pods must not wait for each other to be created.
  # Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      # While the cluster shrinks, only the pods that leave are replaced.
      partition: {{ include "apus.isShrinking" . | empty | ternary 0 (int .Values.replicaCount) }}
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      labels: {{ merge dict $selector (.Values.podLabels | default dict) | toJson }}
      annotations: {{ merge $annotations (.Values.podAnnotations | default dict) | toJson }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: false
      # A Service named etcd would otherwise add variables that look like settings.
      enableServiceLinks: false
      {{- range $key, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
      {{- with $value }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      securityContext: {{ toJson .Values.podSecurityContext }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{ toJson . }}
        {{- end }}
        {{- $sameNode := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) }}
        {{- $sameZone := merge (dict "topologyKey" "topology.kubernetes.io/zone") $sameNode }}
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $sameNode }}]
          {{- end }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - {weight: 100, podAffinityTerm: {{ toJson $sameNode }}}
            - {weight: 50, podAffinityTerm: {{ toJson $sameZone }}}
      {{- if .Values.maintenance }}
      # As the first process of a container, sleep ignores SIGTERM.
      terminationGracePeriodSeconds: 1
      {{- else }}
      # The longest time for which the preStop hook keeps a member that the quorum needs.
      terminationGracePeriodSeconds: 86400
      # The hook kills a member that hangs, which is impossible for the first process of a namespace.
      shareProcessNamespace: true
      {{- end }}
      containers:
        - name: apus
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- if .Values.maintenance }}
          args: [sleep, "2147483647"]
          {{- else }}
          args:
            - apus
            {{- range $flag, $value := .Values.flags }}
            - {{ printf "--%s=%s" $flag (include "apus.literal" $value) | quote }}
            {{- end }}
          # A member passes /livez also while it has no quorum, waits to join or repairs itself.
          # The port is closed while the member opens its store, which a restart would only repeat.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 43200
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 30
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            # Peers reach a new pod only when its old address has left the DNS caches.
            initialDelaySeconds: {{ add .Values.dnsCacheSeconds 5 }}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - {{ .Files.Get "before-stop.sh" | replace "\r" "" | toJson }}
                  - before-stop
                  - {{ include "apus.domain" . }}
                  - {{ $name }}-ready.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
                  - {{ quote .Values.dnsCacheSeconds }}
          {{- end }}
          env:
            {{- include "apus.environment" . | nindent 12 }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- with .Values.backup.s3.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            # A Service omits pods that lack its port's name, and a member that leaves serves no clients.
            - {name: {{ and .Release.IsUpgrade (include "apus.isShrinking" .) | empty | ternary "client" "leaving" }}, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - {name: data, mountPath: /var/lib/apus}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.backup.claimName }}
            - {name: backup, mountPath: /backup}
            {{- end }}
            {{- range $directory, $_ := $files }}
            - {name: {{ $directory }}, mountPath: /etc/apus/{{ $directory }}, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- with .Values.backup.claimName }}
        - {name: backup, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
        {{- range $directory, $sources := $files }}
        - name: {{ $directory }}
          projected:
            defaultMode: 288  # 0440
            sources: {{ toJson $sources }}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
