{{- define "stevedore.ingress" }}
{{- $name := include "stevedore.name" . }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  labels: {{- include "stevedore.labels" (list . "coordinator") | nindent 4 }}
  {{- with .Values.ingress.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with .Values.ingress.tlsSecret }}
  tls: [{hosts: [{{ $.Values.ingress.host | quote }}], secretName: {{ . }}}]
  {{- end }}
  rules:
    - host: {{ .Values.ingress.host | quote }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: {service: {name: {{ $name }}, port: {name: http}}}
{{- end }}

{{- define "stevedore.networkPolicy" }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "stevedore.name" . }}
  labels: {{- include "stevedore.labels" (list . "network") | nindent 4 }}
spec:
  podSelector:
    matchLabels: &pods
      app.kubernetes.io/name: stevedore
      app.kubernetes.io/instance: {{ .Release.Name }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 8900}, {port: 8902}]
    - ports: [{port: 8901}, {port: 8903}]
      from: [{podSelector: {matchLabels: *pods}}]
{{- end }}

{{- define "stevedore.network" }}
{{- if .Values.ingress.host }}
---
{{- include "stevedore.ingress" . }}
{{- end }}
{{- if .Values.networkPolicy }}
---
{{- include "stevedore.networkPolicy" . }}
{{- end }}
{{- end }}

{{- include "stevedore.objects" (list . (include "stevedore.network" .)) }}
