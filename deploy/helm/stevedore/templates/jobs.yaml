{{- /* (root, component): the pod of a job, without its containers. */ -}}
{{- define "stevedore.jobPod" -}}
{{- $pod := include "stevedore.podValues" (list (index . 0) dict) | fromJson -}}
metadata: {{- include "stevedore.podMetadata" (list (index . 0) (index . 1) $pod dict) | nindent 2 }}
spec:
  {{- include "stevedore.pod" (index . 0) | nindent 2 }}
  {{- include "stevedore.scheduling" $pod | nindent 2 }}
  restartPolicy: OnFailure
{{- end }}

{{- /* Jobs are clients, so they get the CA but no key. On Argo CD's first sync, the Secrets may not exist yet. */ -}}
{{- define "stevedore.caVolume" -}}
{{- with .Values.tls.secret }}
- name: tls
  secret: {secretName: {{ . }}, optional: true, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
{{- end }}

{{- define "stevedore.jobContainer" -}}
{{- include "stevedore.container" . }}
resources:
  requests: {cpu: 100m, memory: 64Mi}
  limits: {memory: 256Mi}
env:
  - name: STEVEDORE_ADDR
    value: grpc{{ if include "stevedore.onlyTls" . }}+tls{{ end }}://{{ include "stevedore.name" . }}:8900
  {{- if .Values.tls.secret }}
  - name: STEVEDORE_TLS_CA
    value: /etc/stevedore-tls/ca.crt
  {{- end }}
  {{- with .Values.admin.secret }}
  - name: STEVEDORE_USER
    value: {{ $.Values.admin.user | quote }}
  - name: STEVEDORE_PASSWORD
    valueFrom: {secretKeyRef: {name: {{ . }}, key: {{ $.Values.admin.key }}, optional: true}}
  {{- end }}
  {{- include "stevedore.env" . | nindent 2 }}
{{- end }}

{{- /* Removes coordinators from the cluster before their pods are deleted, and re-adds previously removed ones. Argo CD also
runs this hook before the first installation, when there is nothing to do. */ -}}
{{- define "stevedore.members" }}
{{- $name := include "stevedore.name" . }}
{{- $replicas := int .Values.coordinators.replicas }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-members
  labels: {{- include "stevedore.labels" (list . "members") | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 4
  activeDeadlineSeconds: 280
  template:
    {{- include "stevedore.jobPod" (list . "members") | nindent 4 }}
      initContainers:
        - name: add
          {{- include "stevedore.jobContainer" . | nindent 10 }}
            - {name: STEVEDORE_IF_EXISTS, value: "true"}
          args: [member, add{{ range $i := until $replicas }}, {{ $name }}-{{ $i }}{{ end }}]
          {{- with include "stevedore.tlsMount" . }}
          volumeMounts: {{- . | nindent 12 }}
          {{- end }}
      containers:
        - name: shrink
          {{- include "stevedore.jobContainer" . | nindent 10 }}
            - {name: STEVEDORE_IF_EXISTS, value: "true"}
          args: [member, shrink, --to, {{ $replicas | quote }}]
          {{- with include "stevedore.tlsMount" . }}
          volumeMounts: {{- . | nindent 12 }}
          {{- end }}
      {{- with include "stevedore.caVolume" . }}
      volumes: {{- . | nindent 8 }}
      {{- end }}
{{- end }}

{{- define "stevedore.bootstrap" }}
{{- $name := include "stevedore.name" . }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-bootstrap
  labels: {{- include "stevedore.labels" (list . "bootstrap") | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # The coordinators may still be starting.
  backoffLimit: 8
  template:
    {{- include "stevedore.jobPod" (list . "bootstrap") | nindent 4 }}
      containers:
        - name: sql
          {{- include "stevedore.jobContainer" . | nindent 10 }}
          args: [sql, --file=/etc/stevedore/bootstrap.sql]
          volumeMounts:
            - {name: statements, mountPath: /etc/stevedore, readOnly: true}
            {{- include "stevedore.tlsMount" . | nindent 12 }}
      volumes:
        {{- include "stevedore.caVolume" . | nindent 8 }}
        - name: statements
          {{- if .Values.bootstrap.secret }}
          secret: {secretName: {{ .Values.bootstrap.secret }}}
          {{- else }}
          configMap:
            name: {{ $name }}
            items: [{key: bootstrap.sql, path: bootstrap.sql}]
          {{- end }}
{{- end }}

{{- define "stevedore.jobs" }}
{{- if ne (toString .Values.coordinators.membersHook) "false" }}
---
{{- include "stevedore.members" . }}
{{- end }}
{{- if or .Values.bootstrap.sql .Values.bootstrap.secret }}
---
{{- include "stevedore.bootstrap" . }}
{{- end }}
{{- end }}

{{- include "stevedore.objects" (list . (include "stevedore.jobs" .)) }}
