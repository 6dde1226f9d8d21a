{{- /* (root, component) */ -}}
{{- define "stevedore.monitoringLabels" -}}
{{- include "stevedore.labels" . }}
{{- with (index . 0).Values.monitoring.labels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- define "stevedore.monitors" }}
{{- $name := include "stevedore.name" . }}
# For Prometheus only.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-metrics
  labels: {{- include "stevedore.labels" (list . "metrics") | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: stevedore
    app.kubernetes.io/instance: {{ .Release.Name }}
  ports:
    - {name: http, port: 8902, targetPort: http}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- include "stevedore.monitoringLabels" (list . "metrics") | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "stevedore.selector" (list . "metrics") | nindent 6 }}
  endpoints:
    {{- /* Each certificate has its own name, so workers need their own endpoint. */}}
    {{- $isSplit := and (include "stevedore.onlyTls" .) (include "stevedore.hasWorkerSecret" .) }}
    {{- range $action := ternary (list "keep" "drop") (list "keep") (not (empty $isSplit)) }}
    - port: http
      path: /metrics
      {{- if include "stevedore.onlyTls" $ }}
      scheme: https
      tlsConfig:
        ca: {secret: {name: {{ $.Values.tls.secret }}, key: ca.crt}}
        serverName: {{ $name }}{{ if eq $action "drop" }}-workers{{ end }}
      {{- end }}
      {{- if $isSplit }}
      relabelings:
        - {action: {{ $action }}, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component], regex: coordinator}
      {{- end }}
    {{- end }}
{{- end }}

{{- define "stevedore.rules" }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "stevedore.name" . }}
  labels: {{- include "stevedore.monitoringLabels" (list . "metrics") | nindent 4 }}
spec: {{- .Files.Get "dashboards/alerts.yaml" | nindent 2 }}
{{- end }}

{{- define "stevedore.dashboards" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "stevedore.name" . }}-dashboards
  labels:
    {{- include "stevedore.monitoringLabels" (list . "metrics") | nindent 4 }}
    # The label that the Grafana sidecar selects.
    grafana_dashboard: "1"
data: {{- (.Files.Glob "dashboards/*.json").AsConfig | nindent 2 }}
{{- end }}

{{- define "stevedore.monitoring" }}
{{- if .Values.monitoring.serviceMonitor }}
---
{{- include "stevedore.monitors" . }}
{{- end }}
{{- if .Values.monitoring.prometheusRule }}
---
{{- include "stevedore.rules" . }}
{{- end }}
{{- if .Values.monitoring.dashboards }}
---
{{- include "stevedore.dashboards" . }}
{{- end }}
{{- end }}

{{- include "stevedore.objects" (list . (include "stevedore.monitoring" .)) }}
