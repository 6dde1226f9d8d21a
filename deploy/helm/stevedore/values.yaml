# See docs/operator/kubernetes.md. Use `overrides`, at the end, for anything that has no value here.

# Required: the location of table data.
warehouse:
  url: ""                 # s3://bucket/path/, gs://bucket/path/ or abfss://container@account.dfs.core.windows.net/path/
  options: {}             # endpoint_url, region, role_arn, sse_kms_key_id; see docs/operator/warehouse.md
  secret: ""              # without workload identity: a Secret with variables such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY

# Required: a Secret with the key that encrypts stored secrets and backups. Keep a copy: they cannot be decrypted without it.
#   kubectl create secret generic stevedore --from-literal=sealing-key="$(head -c 32 /dev/urandom | base64)"
# To rotate it, see docs/operator/kubernetes.md.
sealingKey:
  secret: ""
  key: sealing-key
  command: ""             # instead of a Secret: a program that prints the key; mount it with coordinators.extraVolumes

# tls.secret and admin.secret are required unless this is true. Use it only for a trial or on a trusted network.
insecure: false

# TLS on every port: Secrets with tls.crt, tls.key and ca.crt. docs/operator/tls.md lists the certificates' requirements.
tls:
  secret: ""              # for coordinators; jobs get only its ca.crt
  workerSecret: ""        # default: <secret>-workers with an issuer, otherwise the coordinators' Secret
  optional: false         # also accept unencrypted connections while migrating to TLS; requires insecure
  issuer: {}              # have cert-manager create the Secrets: {name: company, kind: ClusterIssuer}
  hosts: []               # additional host names and IP addresses for the coordinators' certificate

# A Secret with an administrator's password. The first start creates the user 'admin' with it. The chart's jobs and commands run
# in coordinator pods sign in with it, and fail without it once the cluster has users.
#   kubectl create secret generic stevedore-admin --from-literal=password="$(head -c 18 /dev/urandom | base64)"
admin:
  secret: ""
  key: password
  user: admin             # set this if the cluster already has a different administrator

image:
  repository: stevedore   # built from deploy/docker/Dockerfile
  tag: ""                 # default: the chart's appVersion
  digest: ""              # sha256:…; takes precedence over the tag
  pullPolicy: IfNotPresent
  pullSecrets: []         # Secret names

coordinators:
  replicas: 3             # 1, 3 or 5
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 1Gi}
  storage:
    size: 10Gi
    class: ""             # must honour fsync (not NFS)
  restore: ""             # backup to restore into an empty volume: newest, or a name; requires replicas: 1
  membersHook: true       # before each upgrade, remove surplus coordinators; false skips this, to repair a broken cluster
  config: {}              # additional coordinator keys; see docs/operator/configuration.md

# One entry per worker group. SQL calls a group a warehouse: USE WAREHOUSE etl.
workers:
  default: {}
# etl:
#   replicas: 4

# Defaults for every group.
workerDefaults:
  replicas: 2
  resources:              # a worker uses its CPU request and 60% of its memory limit
    requests: {cpu: "1", memory: 4Gi}
    limits: {memory: 4Gi}
  scratch: 10Gi           # disk space for spill files, which each worker requests; GKE Autopilot allows no more
  stopSeconds: 300        # time for a stopping worker to finish its work
  autoscaling: {}         # requires KEDA: {min: 0, max: 10, slots: 2}; slots is the number of concurrent slices per worker
  config: {}              # additional worker keys; see docs/operator/configuration.md

# Statements that run after every install and upgrade. Make them idempotent: CREATE … IF NOT EXISTS.
bootstrap:
  sql: ""                 # --set-file bootstrap.sql=bootstrap.sql
  secret: ""              # or a Secret with the statements in bootstrap.sql

# Installs the contents of deploy/dashboards for Prometheus Operator and the Grafana sidecar.
monitoring:
  serviceMonitor: false
  prometheusRule: false
  dashboards: false
  labels: {}              # labels that your Prometheus selects

# Set a host to expose the HTTP port (probes, metrics, scaling) outside Kubernetes.
# With coordinators.config.http_sql, this also exposes the web console and SQL for Databend clients.
ingress:
  host: ""
  className: ""
  annotations: {}
  tlsSecret: ""

# Restricts the internal ports of coordinators and workers to Stevedore's pods.
networkPolicy: false

# Set this if pods have IPv6 as their only or primary address family.
ipv6: false

# The workload identity of coordinators and workers; see the examples directory.
serviceAccountAnnotations: {}

# Labels for all objects.
commonLabels: {}

# Settings for all pods. coordinators, workerDefaults and each group accept the same keys: maps are merged, and lists are replaced.
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
podLabels: {}
podAnnotations: {}
# These do not apply to jobs.
extraVolumes: []
extraVolumeMounts: []
extraInitContainers: []

# Environment variables for all containers, for example STEVEDORE_LOG_FORMAT: json.
env: {}

# Modifies any generated object. merge replaces fields, and null removes one. patch accepts the JSON Patch operations add,
# replace and remove. An entry that matches no object is an error, unless it has optional: true.
overrides: []
# - kind: Deployment
#   name: stevedore-workers-etl     # omit to match all objects of this kind
#   merge: {spec: {strategy: {type: Recreate}}}
#   patch: [{op: add, path: /spec/template/spec/containers/0/args/-, value: --slots=8}]
