{{- define "stevedore.certificate" }}
{{- $name := include "stevedore.name" . }}
{{- $service := printf "%s.%s.svc" $name .Release.Namespace }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels: {{- include "stevedore.labels" (list . "certificate") | nindent 4 }}
spec:
  secretName: {{ .Values.tls.secret }}
  issuerRef: {{- toYaml .Values.tls.issuer | nindent 4 }}
  commonName: {{ $name }}
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  # Coordinators and workers authenticate each other by these URIs, regardless of their addresses.
  uris:
    - stevedore://{{ $name }}/coordinator
    - stevedore://{{ $name }}/worker
  # The names that clients connect to.
  dnsNames:
    - {{ $name }}
    - {{ $name }}.{{ .Release.Namespace }}
    - {{ $service }}
    - "*.{{ $name }}-peers.{{ .Release.Namespace }}.svc"
    - localhost
    {{- range .Values.tls.hosts }}
    {{- if not (regexMatch "^[0-9.]+$|:" .) }}
    - {{ . | quote }}
    {{- end }}
    {{- end }}
  ipAddresses:
    - 127.0.0.1
    {{- range .Values.tls.hosts }}
    {{- if regexMatch "^[0-9.]+$|:" . }}
    - {{ . | quote }}
    {{- end }}
    {{- end }}
{{- end }}

{{- if .Values.tls.issuer }}
{{- include "stevedore.objects" (list . (include "stevedore.certificate" .)) }}
{{- end }}
