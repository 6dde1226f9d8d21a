apiVersion: v2
name: stevedore
description: Loads files from object stores into Iceberg tables, each file exactly once
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.27.0-0"
