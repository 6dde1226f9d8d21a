# See docs/operator/kubernetes.md. Use `overrides`, at the end, for anything that has no value here.

# Required: the location of table data.
warehouse:
  url: ""                 # s3://bucket/path/
  options: {}             # endpoint_url, region
  secret: ""              # a Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY

# Required: a Secret with the key that encrypts stored secrets and backups. Keep a copy: they cannot be decrypted without it.
#   kubectl create secret generic stevedore --from-literal=sealing-key="$(head -c 32 /dev/urandom | base64)"
# To rotate it, see docs/operator/kubernetes.md.
sealingKey:
  secret: ""
  key: sealing-key

# tls.secret and admin.secret are required unless this is true. Use it only for a trial or on a trusted network.
insecure: false

# TLS on every port: a Secret with tls.crt, tls.key and ca.crt. docs/operator/tls.md lists the certificate's requirements.
tls:
  secret: ""
  optional: false         # also accept unencrypted connections while migrating to TLS; requires insecure
  issuer: {}              # have cert-manager create the Secret: {name: company, kind: ClusterIssuer}
  hosts: []               # additional host names and IP addresses for that certificate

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
  scratch: 20Gi           # disk space for spill files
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
# With coordinators.config.http_sql, this also exposes SQL for Databend clients.
ingress:
  host: ""
  className: ""
  annotations: {}
  tlsSecret: ""

# Restricts the internal ports of coordinators and workers to Stevedore's pods.
networkPolicy: false

# For example, the cloud role that stages use with allow_ambient_credentials.
serviceAccountAnnotations: {}

# Environment variables for all containers, for example STEVEDORE_LOG_FORMAT: json.
env: {}

# Modifies any generated object. merge replaces fields, and null removes one. patch accepts the JSON Patch operations add,
# replace and remove.
overrides: []
# - kind: Deployment
#   name: stevedore-workers-etl     # omit to match all objects of this kind
#   merge: {spec: {template: {spec: {nodeSelector: {spot: "true"}}}}}
#   patch: [{op: add, path: /spec/template/spec/containers/0/args/-, value: --slots=8}]
