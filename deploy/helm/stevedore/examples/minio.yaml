# MinIO in the same Kubernetes cluster, with access keys and a private CA.
warehouse:
  url: s3://tables/stevedore/
  secret: warehouse                     # AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
  options:
    endpoint_url: https://minio.minio.svc
coordinators:
  config:
    allow_private_network: true         # stages may reach MinIO too
extraVolumes:
  - {name: ca, configMap: {name: company-ca}}
extraVolumeMounts:
  - {name: ca, mountPath: /etc/company-ca, readOnly: true}
env:
  STEVEDORE_CA_BUNDLE: /etc/company-ca/ca.crt

image:
  repository: registry.example.com/stevedore
sealingKey:
  secret: stevedore
admin:
  secret: stevedore-admin
tls:
  secret: stevedore-tls
  issuer: {name: company, kind: ClusterIssuer}
