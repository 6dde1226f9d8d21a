{{- /* (root, group) */ -}}
{{- define "stevedore.workers" }}
{{- $root := index . 0 }}
{{- $group := index . 1 }}
{{- $values := include "stevedore.workerValues" . | fromJson }}
{{- $pod := include "stevedore.podValues" (list $root $values) | fromJson }}
{{- $component := include "stevedore.workerComponent" $group }}
{{- $name := printf "%s-%s" (include "stevedore.name" $root) $component }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "stevedore.labels" (list $root $component) | nindent 4 }}
spec:
  {{- if not $values.autoscaling }}
  replicas: {{ $values.replicas }}
  {{- end }}
  selector:
    matchLabels: {{- include "stevedore.selector" (list $root $component) | nindent 6 }}
  template:
    {{- $checksum := dict "checksum/config" (include "stevedore.workerFile" . | sha256sum) }}
    metadata: {{- include "stevedore.podMetadata" (list $root $component $pod $checksum) | nindent 6 }}
    spec:
      {{- include "stevedore.pod" $root | nindent 6 }}
      {{- include "stevedore.scheduling" $pod | nindent 6 }}
      serviceAccountName: {{ include "stevedore.name" $root }}
      # The worker exits before this deadline.
      terminationGracePeriodSeconds: {{ add $values.stopSeconds 30 }}
      {{- include "stevedore.spread" (list $root $component) | nindent 6 }}
      {{- with $pod.extraInitContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: stevedore
          {{- include "stevedore.container" $root | nindent 10 }}
          args: [worker, --config=/etc/stevedore/worker.toml]
          env:
            - name: STEVEDORE_WORKER_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: STEVEDORE_FLIGHT_ADVERTISE
              value: http://{{ if $root.Values.ipv6 }}[$(POD_IP)]{{ else }}$(POD_IP){{ end }}:8903
            # Otherwise it would use all cores of its node.
            - name: STEVEDORE_CORES
              valueFrom:
                resourceFieldRef: {resource: {{ if (($values.resources).limits).cpu }}limits{{ else }}requests{{ end }}.cpu}
            - name: STEVEDORE_HTTP
              value: "{{ include "stevedore.any" $root }}:8902"
            - name: STEVEDORE_STOP_GRACE_SECONDS
              value: {{ $values.stopSeconds | toString | quote }}
            {{- include "stevedore.tlsEnv" $root | nindent 12 }}
            {{- include "stevedore.env" $root | nindent 12 }}
          ports:
            - {name: flight, containerPort: 8903}
            - {name: http, containerPort: 8902}
          readinessProbe:
            {{- include "stevedore.httpGet" (list $root "/ready") | nindent 12 }}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            {{- include "stevedore.httpGet" (list $root "/health") | nindent 12 }}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          {{- /* Without the request, a node may evict a worker that spills. */}}
          {{- $scratch := dict "requests" (dict "ephemeral-storage" $values.scratch) }}
          resources: {{- toYaml (mergeOverwrite $scratch (deepCopy ($values.resources | default dict))) | nindent 12 }}
          volumeMounts:
            - {name: scratch, mountPath: /var/lib/stevedore}
            - {name: config, mountPath: /etc/stevedore, readOnly: true}
            {{- include "stevedore.tlsMount" $root | nindent 12 }}
            {{- include "stevedore.items" $pod.extraVolumeMounts | nindent 12 }}
      volumes:
        {{- include "stevedore.tlsVolume" (include "stevedore.workerSecret" $root) | nindent 8 }}
        - name: scratch
          emptyDir: {sizeLimit: {{ $values.scratch }}}
        - name: config
          configMap:
            name: {{ include "stevedore.name" $root }}
            items: [{key: {{ $component }}.toml, path: worker.toml}]
        {{- include "stevedore.items" $pod.extraVolumes | nindent 8 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "stevedore.labels" (list $root $component) | nindent 4 }}
spec:
  # Rounded up: a single worker can be evicted.
  maxUnavailable: 50%
  selector:
    matchLabels: {{- include "stevedore.selector" (list $root $component) | nindent 6 }}
{{- with $values.autoscaling }}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ $name }}
  labels: {{- include "stevedore.labels" (list $root $component) | nindent 4 }}
spec:
  scaleTargetRef: {name: {{ $name }}}
  minReplicaCount: {{ .min }}
  maxReplicaCount: {{ .max }}
  pollingInterval: 10
  cooldownPeriod: 300
  advanced:
    horizontalPodAutoscalerConfig:
      behavior: {scaleDown: {stabilizationWindowSeconds: 300}}
  triggers:
    - type: metrics-api
      metadata:
        url: http{{ if include "stevedore.onlyTls" $root }}s{{ end }}://{{ include "stevedore.name" $root }}.{{ $root.Release.Namespace }}.svc:8902/scaling/{{ $group }}
        valueLocation: slots_wanted
        targetValue: {{ .slots | toString | quote }}
        {{- if include "stevedore.onlyTls" $root }}
        # The response is not sensitive, so KEDA does not need the cluster's CA.
        unsafeSsl: "true"
        {{- end }}
{{- end }}
{{- end }}

{{- define "stevedore.allWorkers" }}
{{- range $group, $_ := .Values.workers }}
---
{{- include "stevedore.workers" (list $ $group) }}
{{- end }}
{{- end }}

{{- include "stevedore.objects" (list . (include "stevedore.allWorkers" .)) }}
