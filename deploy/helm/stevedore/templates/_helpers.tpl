{{- define "stevedore.name" -}}
{{- $name := .Release.Name }}
{{- if not (contains "stevedore" $name) }}{{ $name = printf "%s-stevedore" $name }}{{ end }}
{{- $name | trunc 40 | trimSuffix "-" }}
{{- end }}

{{- /* (root, component): the labels by which pods are selected. Kubernetes never lets them change. */ -}}
{{- define "stevedore.selector" -}}
app.kubernetes.io/name: stevedore
app.kubernetes.io/instance: {{ (index . 0).Release.Name }}
app.kubernetes.io/component: {{ index . 1 }}
{{- end }}

{{- /* (root, component) */ -}}
{{- define "stevedore.labels" -}}
{{ include "stevedore.selector" . }}
app.kubernetes.io/version: {{ (index . 0).Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ (index . 0).Release.Service }}
helm.sh/chart: {{ printf "%s-%s" (index . 0).Chart.Name (index . 0).Chart.Version | replace "+" "_" }}
{{- with (index . 0).Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "stevedore.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ with .Values.image.digest }}@{{ . }}{{ end }}
{{- end }}

{{- /* (root, a component's values): the pod settings at the top level, with the component's own merged over them. */ -}}
{{- define "stevedore.podValues" -}}
{{- $values := dict }}
{{- range $from := list (index . 0).Values (index . 1) }}
{{- $settings := pick $from "nodeSelector" "tolerations" "affinity" "priorityClassName" "podLabels" "podAnnotations" "extraVolumes" "extraVolumeMounts" "extraInitContainers" }}
{{- include "stevedore.merge" (list $values (deepCopy $settings)) }}
{{- end }}
{{- toJson $values }}
{{- end }}

{{- /* (root, component, pod values, annotations) */ -}}
{{- define "stevedore.podMetadata" -}}
{{- $pod := index . 2 -}}
labels: {{- merge (include "stevedore.selector" . | fromYaml) ($pod.podLabels | default dict) ((index . 0).Values.commonLabels | default dict) | toYaml | nindent 2 }}
{{- with merge (index . 3) ($pod.podAnnotations | default dict) }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- /* (pod values) */ -}}
{{- define "stevedore.scheduling" -}}
{{- range $key, $value := pick . "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- /* (list): its items, to continue a YAML list. */ -}}
{{- define "stevedore.items" -}}
{{- with . }}{{ toYaml . }}{{ end }}
{{- end }}

{{- /* The address that listens on all interfaces. */ -}}
{{- define "stevedore.any" -}}
{{ if .Values.ipv6 }}[::]{{ else }}0.0.0.0{{ end }}
{{- end }}

{{- /* What all pods have in common. */ -}}
{{- define "stevedore.pod" -}}
automountServiceAccountToken: false
# Their STEVEDORE_* variables could be mistaken for configuration.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
  {{- /* OpenShift gives each namespace ids of its own. */}}
  {{- if not (.Capabilities.APIVersions.Has "security.openshift.io/v1") }}
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  {{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- end }}

{{- /* What all containers have in common. */ -}}
{{- define "stevedore.container" -}}
image: {{ include "stevedore.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- /* Certificate paths. Servers and the clients run in their pods use the same variables. */ -}}
{{- define "stevedore.tlsEnv" -}}
{{- if .Values.tls.secret }}
- name: STEVEDORE_TLS_CA
  value: /etc/stevedore-tls/ca.crt
- name: STEVEDORE_TLS_CERT
  value: /etc/stevedore-tls/tls.crt
- name: STEVEDORE_TLS_KEY
  value: /etc/stevedore-tls/tls.key
{{- if .Values.tls.optional }}
- name: STEVEDORE_TLS_OPTIONAL
  value: "true"
{{- end }}
{{- end }}
{{- end }}

{{- define "stevedore.tlsMount" -}}
{{- if .Values.tls.secret }}
- {name: tls, mountPath: /etc/stevedore-tls, readOnly: true}
{{- end }}
{{- end }}

{{- /* (the name of a Secret, if there is one) */ -}}
{{- define "stevedore.tlsVolume" -}}
{{- with . }}
- name: tls
  secret: {secretName: {{ . }}, defaultMode: 0440}
{{- end }}
{{- end }}

{{- define "stevedore.workerSecret" -}}
{{- with .Values.tls }}
{{- .workerSecret | default (ternary .secret (printf "%s-workers" .secret) (empty .issuer)) }}
{{- end }}
{{- end }}

{{- /* "true" if workers have their own certificate, otherwise empty. */ -}}
{{- define "stevedore.hasWorkerSecret" -}}
{{- if ne (include "stevedore.workerSecret" .) .Values.tls.secret }}true{{ end }}
{{- end }}

{{- define "stevedore.adminMount" -}}
{{- if .Values.admin.secret }}
- {name: admin, mountPath: /etc/stevedore-admin, readOnly: true}
{{- end }}
{{- end }}

{{- define "stevedore.adminVolume" -}}
{{- with .Values.admin.secret }}
- name: admin
  secret: {secretName: {{ . }}, defaultMode: 0440, items: [{key: {{ $.Values.admin.key }}, path: password}]}
{{- end }}
{{- end }}

{{- /* "true" if every port requires TLS, otherwise empty. */ -}}
{{- define "stevedore.onlyTls" -}}
{{- if and .Values.tls.secret (not .Values.tls.optional) }}true{{ end }}
{{- end }}

{{- /* (root, path) */ -}}
{{- define "stevedore.httpGet" -}}
httpGet: {path: {{ index . 1 }}, port: http{{ if include "stevedore.onlyTls" (index . 0) }}, scheme: HTTPS{{ end }}}
{{- end }}

{{- define "stevedore.env" -}}
{{- range $name, $value := .Values.env }}
- name: {{ $name }}
  value: {{ $value | toString | quote }}
{{- end }}
{{- end }}

{{- /* (root, component): pods of a component go to different nodes and zones where possible. */ -}}
{{- define "stevedore.spread" -}}
topologySpreadConstraints:
  {{- range $key := list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
  - topologyKey: {{ $key }}
    maxSkew: 1
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- include "stevedore.selector" $ | nindent 8 }}
  {{- end }}
{{- end }}

{{- define "stevedore.workerComponent" -}}
workers-{{ . }}
{{- end }}

{{- /* (root, group): the group's values, merged over workerDefaults. */ -}}
{{- define "stevedore.workerValues" -}}
{{- $root := index . 0 }}
{{- $values := deepCopy $root.Values.workerDefaults }}
{{- include "stevedore.merge" (list $values (index $root.Values.workers (index . 1) | default dict)) }}
{{- toJson $values }}
{{- end }}

{{- define "stevedore.coordinatorFile" -}}
{{- $any := include "stevedore.any" . }}
{{- $options := dict }}
{{- range $key, $value := .Values.warehouse.options }}{{ $_ := set $options $key (toString $value) }}{{ end }}
{{- $file := dict
  "cluster_id" (include "stevedore.name" .)
  "data_dir" "/var/lib/stevedore"
  "listen" (printf "%s:8900" $any)
  "cluster_listen" (printf "%s:8901" $any)
  "http" (printf "%s:8902" $any)
  "warehouse" .Values.warehouse.url
  "warehouse_options" $options }}
{{- include "stevedore.merge" (list $file .Values.coordinators.config) }}
{{- include "stevedore.toml" $file }}
{{- end }}

{{- /* (root, group) */ -}}
{{- define "stevedore.workerFile" -}}
{{- $root := index . 0 }}
{{- $file := dict
  "coordinators" (list (printf "http://%s-peers.%s.svc:8901" (include "stevedore.name" $root) $root.Release.Namespace))
  "data_dir" "/var/lib/stevedore"
  "flight_listen" (printf "%s:8903" (include "stevedore.any" $root))
  "group" (index . 1) }}
{{- include "stevedore.merge" (list $file (include "stevedore.workerValues" . | fromJson).config) }}
{{- include "stevedore.toml" $file }}
{{- end }}

{{- /* A map as TOML. Tables come last, since they take all keys that follow. */ -}}
{{- define "stevedore.toml" -}}
{{- range $key, $value := . }}
{{- if not (kindIs "map" $value) }}
{{ $key }} = {{ include "stevedore.tomlValue" $value }}
{{- end }}
{{- end }}
{{- range $table, $values := . }}
{{- if and (kindIs "map" $values) $values }}

[{{ $table }}]
{{- range $key, $value := $values }}
{{ $key }} = {{ include "stevedore.tomlValue" $value }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "stevedore.tomlValue" -}}
{{- if kindIs "slice" . }}
{{- $items := list }}
{{- range . }}{{ $items = append $items (include "stevedore.tomlValue" .) }}{{ end }}
{{- printf "[%s]" (join ", " $items) }}
{{- else if kindIs "map" . }}
{{- $pairs := list }}
{{- range $key, $value := . }}
{{- $pairs = append $pairs (printf "%s = %s" (toRawJson $key) (include "stevedore.tomlValue" $value)) }}
{{- end }}
{{- printf "{%s}" (join ", " $pairs) }}
{{- else if and (kindIs "float64" .) (eq (floor .) .) }}
{{- /* Helm reads every number as a float. */}}
{{- int64 . }}
{{- else }}
{{- toRawJson . }}
{{- end }}
{{- end }}
