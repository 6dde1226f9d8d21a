# Azure Kubernetes Service with Microsoft Entra Workload ID.
warehouse:
  url: abfss://tables@account.dfs.core.windows.net/stevedore/
serviceAccountAnnotations:
  azure.workload.identity/client-id: CLIENT_ID
podLabels:
  azure.workload.identity/use: "true"
coordinators:
  storage: {class: managed-csi-premium}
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
