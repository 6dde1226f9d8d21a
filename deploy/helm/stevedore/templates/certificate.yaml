{{- /* (root, name, Secret, roles, hosts) */ -}}
{{- define "stevedore.certificate" }}
{{- $root := index . 0 }}
{{- $hosts := concat (index . 4) (list "localhost" "127.0.0.1" "::1") }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ index . 1 }}
  labels: {{- include "stevedore.labels" (list $root "certificate") | nindent 4 }}
spec:
  secretName: {{ index . 2 }}
  issuerRef: {{- toYaml $root.Values.tls.issuer | nindent 4 }}
  commonName: {{ index . 1 }}
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  # Coordinators and workers authenticate each other by these URIs, regardless of their addresses.
  uris:
    {{- range index . 3 }}
    - stevedore://{{ include "stevedore.name" $root }}/{{ . }}
    {{- end }}
  # The names that clients connect to.
  dnsNames:
    {{- range $hosts }}
    {{- if not (regexMatch "^[0-9.]+$|:" .) }}
    - {{ . | quote }}
    {{- end }}
    {{- end }}
  ipAddresses:
    {{- range $hosts }}
    {{- if regexMatch "^[0-9.]+$|:" . }}
    - {{ . | quote }}
    {{- end }}
    {{- end }}
{{- end }}

{{- define "stevedore.certificates" }}
{{- if .Values.tls.issuer }}
{{- $name := include "stevedore.name" . }}
{{- $local := printf "%s.%s" $name .Release.Namespace }}
{{- $hosts := list $name $local (printf "%s.svc" $local) (printf "*.%s-peers.%s.svc" $name .Release.Namespace) }}
{{- $hosts = concat $hosts (.Values.tls.hosts | default list) }}
{{- if include "stevedore.hasWorkerSecret" . }}
{{- $workers := printf "%s-workers" $name }}
{{- include "stevedore.certificate" (list . $name .Values.tls.secret (list "coordinator") $hosts) }}
---
{{- include "stevedore.certificate" (list . $workers (include "stevedore.workerSecret" .) (list "worker") (list $workers)) }}
{{- else }}
{{- include "stevedore.certificate" (list . $name .Values.tls.secret (list "coordinator" "worker") $hosts) }}
{{- end }}
{{- end }}
{{- end }}

{{- include "stevedore.objects" (list . (include "stevedore.certificates" .)) }}
