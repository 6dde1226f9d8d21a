{{- define "stevedore.coordinatorEnvironment" }}
{{- $name := include "stevedore.name" . }}
- name: STEVEDORE_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: STEVEDORE_CLUSTER_ADDRESS
  value: http://$(STEVEDORE_NAME).{{ $name }}-peers.{{ .Release.Namespace }}.svc:8901
- name: STEVEDORE_CLIENT_ADDRESS
  value: http://$(STEVEDORE_NAME).{{ $name }}-peers.{{ .Release.Namespace }}.svc:8900
# Always five, so that scaling neither changes nor restarts existing pods.
- name: STEVEDORE_JOIN
  value: {{ range $i := until 5 }}{{ if $i }},{{ end }}http://{{ $name }}-{{ $i }}.{{ $name }}-peers.{{ $.Release.Namespace }}.svc:8901{{ end }}
{{- with .Values.sealingKey.secret }}
- name: STEVEDORE_SEALING_KEY
  valueFrom: {secretKeyRef: {name: {{ . }}, key: {{ $.Values.sealingKey.key }}}}
{{- end }}
{{- with .Values.sealingKey.command }}
- name: STEVEDORE_SEALING_KEY_COMMAND
  value: {{ . | quote }}
{{- end }}
{{- if and .Values.warehouse.secret (hasPrefix "s3:" .Values.warehouse.url) }}
{{- range $key := list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
- name: {{ $key }}
  valueFrom: {secretKeyRef: {name: {{ $.Values.warehouse.secret }}, key: {{ $key }}}}
{{- end }}
{{- end }}
{{- /* The first user that coordinators create is always 'admin'. */}}
{{- if and .Values.admin.secret (eq .Values.admin.user "admin") }}
- name: STEVEDORE_ADMIN_PASSWORD_FILE
  value: /etc/stevedore-admin/password
{{- end }}
{{- include "stevedore.tlsEnv" . | nindent 0 }}
{{- include "stevedore.env" . | nindent 0 }}
{{- end }}

{{- define "stevedore.warehouseKeys" }}
{{- if and .Values.warehouse.secret (not (hasPrefix "s3:" .Values.warehouse.url)) }}
envFrom: [{secretRef: {name: {{ .Values.warehouse.secret }}}}]
{{- end }}
{{- end }}

{{- define "stevedore.coordinators" }}
{{- $pod := include "stevedore.podValues" (list . .Values.coordinators) | fromJson }}
{{- $name := include "stevedore.name" . }}
{{- $replicas := int .Values.coordinators.replicas }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "stevedore.labels" (list . "coordinator") | nindent 4 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ $replicas }}
  # A coordinator is ready only once a majority runs.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- include "stevedore.selector" (list . "coordinator") | nindent 6 }}
  template:
    {{- $checksum := dict "checksum/config" (include "stevedore.coordinatorFile" . | sha256sum) }}
    metadata: {{- include "stevedore.podMetadata" (list . "coordinator" $pod $checksum) | nindent 6 }}
    spec:
      {{- include "stevedore.pod" . | nindent 6 }}
      {{- include "stevedore.scheduling" $pod | nindent 6 }}
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: 60
      {{- include "stevedore.spread" (list . "coordinator") | nindent 6 }}
      {{- if or $pod.extraInitContainers .Values.coordinators.restore }}
      initContainers:
        {{- include "stevedore.items" $pod.extraInitContainers | nindent 8 }}
      {{- end }}
      {{- with .Values.coordinators.restore }}
        # Does nothing if the volume already has a store.
        - name: restore
          {{- include "stevedore.container" $ | nindent 10 }}
          args: [restore, --if-empty, --config=/etc/stevedore/coordinator.toml{{ if $.Values.insecure }}, --insecure{{ end }}{{ if ne . "newest" }}, {{ . | quote }}{{ end }}]
          {{- include "stevedore.warehouseKeys" $ | nindent 10 }}
          env: {{- include "stevedore.coordinatorEnvironment" $ | nindent 12 }}
          resources: {{- toYaml $.Values.coordinators.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/stevedore}
            - {name: config, mountPath: /etc/stevedore, readOnly: true}
            {{- include "stevedore.adminMount" $ | nindent 12 }}
            {{- include "stevedore.tlsMount" $ | nindent 12 }}
            {{- include "stevedore.items" $pod.extraVolumeMounts | nindent 12 }}
      {{- end }}
      containers:
        - name: stevedore
          {{- include "stevedore.container" . | nindent 10 }}
          args: [coordinator, --config=/etc/stevedore/coordinator.toml{{ if .Values.insecure }}, --insecure{{ end }}]
          {{- include "stevedore.warehouseKeys" . | nindent 10 }}
          env: {{- include "stevedore.coordinatorEnvironment" . | nindent 12 }}
            {{- if .Values.admin.secret }}
            # Commands that `kubectl exec` runs here sign in with these.
            - name: STEVEDORE_USER
              value: {{ .Values.admin.user | quote }}
            - name: STEVEDORE_PASSWORD_FILE
              value: /etc/stevedore-admin/password
            {{- end }}
          ports:
            - {name: client, containerPort: 8900}
            - {name: cluster, containerPort: 8901}
            - {name: http, containerPort: 8902}
          # A new member may have to fetch a large snapshot first: half an hour.
          startupProbe:
            {{- include "stevedore.httpGet" (list . "/started") | nindent 12 }}
            periodSeconds: 5
            failureThreshold: 360
          readinessProbe:
            {{- include "stevedore.httpGet" (list . "/ready") | nindent 12 }}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            {{- include "stevedore.httpGet" (list . "/health") | nindent 12 }}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{- toYaml .Values.coordinators.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/stevedore}
            - {name: config, mountPath: /etc/stevedore, readOnly: true}
            {{- include "stevedore.adminMount" . | nindent 12 }}
            {{- include "stevedore.tlsMount" . | nindent 12 }}
            {{- include "stevedore.items" $pod.extraVolumeMounts | nindent 12 }}
      volumes:
        {{- include "stevedore.adminVolume" . | nindent 8 }}
        {{- include "stevedore.tlsVolume" .Values.tls.secret | nindent 8 }}
        - name: config
          configMap:
            name: {{ $name }}
            items: [{key: coordinator.toml, path: coordinator.toml}]
        {{- include "stevedore.items" $pod.extraVolumes | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.coordinators.storage.class }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.coordinators.storage.size }}}}
---
# For clients, which can use any coordinator.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "stevedore.labels" (list . "coordinator") | nindent 4 }}
spec:
  selector: {{- include "stevedore.selector" (list . "coordinator") | nindent 4 }}
  {{- if (.Values.coordinators.config).http_sql }}
  # The pages of a result stay with the coordinator that started it.
  sessionAffinity: ClientIP
  {{- end }}
  ports:
    - {name: client, port: 8900, targetPort: client, appProtocol: {{ if include "stevedore.onlyTls" . }}https{{ else }}kubernetes.io/h2c{{ end }}}
    - {name: http, port: 8902, targetPort: http}
---
# For coordinators and workers, which must find each other before any pod is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels: {{- include "stevedore.labels" (list . "peers") | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "stevedore.selector" (list . "coordinator") | nindent 4 }}
  ports:
    - {name: cluster, port: 8901, targetPort: cluster}
    - {name: client, port: 8900, targetPort: client}
    - {name: http, port: 8902, targetPort: http}
{{- /* With a single coordinator a budget would block draining its node. */}}
{{- if gt $replicas 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "stevedore.labels" (list . "coordinator") | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "stevedore.selector" (list . "coordinator") | nindent 6 }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "stevedore.labels" (list . "coordinator") | nindent 4 }}
  {{- with .Values.serviceAccountAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}

{{- define "stevedore.howToSecure" }}
{{- $name := include "stevedore.name" . }}
{{- $create := printf "kubectl -n %s create secret generic %s" .Release.Namespace $name }}
{{- if not .Values.admin.secret }}

Anyone who can reach this cluster would have full access. Set admin.secret={{ $name }}-admin after running:
  {{ $create }}-admin --from-literal=password="$(head -c 18 /dev/urandom | base64)"
{{- end }}
{{- if not .Values.tls.secret }}

Traffic would be unencrypted. Set tls.secret={{ $name }}-tls and either tls.issuer for cert-manager, or
tls.workerSecret={{ $name }}-tls-workers after running:
  stevedore certs --out certs --cluster-id {{ $name }} --coordinator coordinators={{ $name }},{{ $name }}.{{ .Release.Namespace }}.svc --worker workers={{ $name }}-workers
  {{ $create }}-tls --from-file=certs/coordinators
  {{ $create }}-tls-workers --from-file=certs/workers
{{- else if .Values.tls.optional }}

tls.optional lets in connections without TLS. Set tls.optional=false.
{{- end }}

Or set insecure=true on a trusted network.
{{- end }}

{{- if not .Values.warehouse.url }}
{{- fail "\n\nSet warehouse.url to the location of table data, such as s3://bucket/path/" }}
{{- end }}
{{- $mounts := (include "stevedore.podValues" (list . .Values.coordinators) | fromJson).extraVolumeMounts }}
{{- if and (regexMatch "^(file://|fs://|/)" .Values.warehouse.url) (not $mounts) (not .Values.overrides) }}
{{- fail "\n\nwarehouse.url is a directory, but nothing is mounted. Use a bucket, or mount a shared volume with extraVolumes and extraVolumeMounts" }}
{{- end }}
{{- if and .Values.sealingKey.secret .Values.sealingKey.command }}
{{- fail "\n\nSet either sealingKey.secret or sealingKey.command, not both" }}
{{- end }}
{{- if and .Values.tls.workerSecret (not .Values.tls.secret) }}
{{- fail "\n\ntls.workerSecret is set, but tls.secret is not" }}
{{- end }}
{{- if and (or .Values.monitoring.prometheusRule .Values.monitoring.dashboards) (not (.Files.Get "dashboards/alerts.yaml")) }}
{{- fail "\n\nThis copy of the chart lacks the dashboards, which are a symbolic link in Git. Install the output of `helm package`" }}
{{- end }}
{{- if not (or .Values.sealingKey.secret .Values.sealingKey.command) }}
{{- fail "\n\nSet sealingKey.secret to a Secret that holds the sealing key, and keep a copy of the key:\n  kubectl create secret generic stevedore --from-literal=sealing-key=\"$(head -c 32 /dev/urandom | base64)\"" }}
{{- end }}
{{- if and .Values.tls.issuer (not .Values.tls.secret) }}
{{- fail "\n\nSet tls.secret to a name for cert-manager's Secret" }}
{{- end }}
{{- if and .Values.tls.optional (not .Values.tls.secret) }}
{{- fail "\n\ntls.optional is set, but tls.secret is not" }}
{{- end }}
{{- if not (or .Values.insecure (and (include "stevedore.onlyTls" .) .Values.admin.secret)) }}
{{- fail (include "stevedore.howToSecure" .) }}
{{- end }}
{{- if and .Values.coordinators.restore (ne (int .Values.coordinators.replicas) 1) }}
{{- fail "\n\ncoordinators.restore requires coordinators.replicas=1: one coordinator restores the backup, and the others join afterwards" }}
{{- end }}
{{- include "stevedore.checkOverrides" . }}
{{- include "stevedore.objects" (list . (include "stevedore.coordinators" .)) }}
