# Amazon EKS with IRSA. With EKS Pod Identity, associate the role with the service account and remove the annotation.
warehouse:
  url: s3://tables/stevedore/
  options:
    sse_kms_key_id: arn:aws:kms:eu-west-1:111122223333:key/KEY_ID
serviceAccountAnnotations:
  eks.amazonaws.com/role-arn: arn:aws:iam::111122223333:role/stevedore
coordinators:
  storage: {class: gp3}                 # EKS does not create this class; see docs/operator/kubernetes.md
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
