# Google Kubernetes Engine with Workload Identity. Remove the annotation if the bucket's role is granted directly to the
# Kubernetes service account.
warehouse:
  url: gs://tables/stevedore/
serviceAccountAnnotations:
  iam.gke.io/gcp-service-account: stevedore@PROJECT_ID.iam.gserviceaccount.com
coordinators:
  storage: {class: premium-rwo}
  config:
    allow_ambient_credentials: true     # lets stages use this identity; see docs/operator/security.md

image:
  repository: registry.example.com/stevedore
sealingKey:
  secret: stevedore
admin:
  secret: stevedore-admin
tls:
  secret: stevedore-tls
  issuer: {name: company, kind: ClusterIssuer}
