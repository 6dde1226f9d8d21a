# Stevedore on one machine: a coordinator, two workers and an S3-compatible store.
#
#   docker build -t stevedore -f deploy/docker/Dockerfile .
#   cd deploy
#   echo "STEVEDORE_SEALING_KEY=$(head -c 32 /dev/urandom | base64)" >.env     # once: it encrypts stored secrets
#   docker compose up -d
#   docker compose exec coordinator-1 stevedore sql
#
# For three coordinators, add COMPOSE_PROFILES=three to .env, at the first start or later.

name: stevedore

x-stevedore: &stevedore
  image: ${STEVEDORE_IMAGE:-stevedore}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]

x-coordinator: &coordinator
  <<: *stevedore
  command: [coordinator]
  # Allows time to transfer leadership.
  stop_grace_period: 30s

x-coordinator-environment: &coordinator-environment
  STEVEDORE_JOIN: http://coordinator-1:8901,http://coordinator-2:8901,http://coordinator-3:8901
  STEVEDORE_DATA_DIR: /var/lib/stevedore
  STEVEDORE_LISTEN: 0.0.0.0:8900
  STEVEDORE_CLUSTER_LISTEN: 0.0.0.0:8901
  STEVEDORE_HTTP: 0.0.0.0:8902
  STEVEDORE_HTTP_SQL: "true"
  # No TLS: the ports below are published only on loopback.
  STEVEDORE_INSECURE: "true"
  STEVEDORE_SEALING_KEY: ${STEVEDORE_SEALING_KEY:?is missing in .env, see the first lines of compose.yaml}
  # Lets stages reach the store below and other private addresses.
  STEVEDORE_ALLOW_PRIVATE_NETWORK: "true"
  STEVEDORE_WAREHOUSE: s3://tables/stevedore/
  AWS_ENDPOINT_URL: http://store:8333
  AWS_ACCESS_KEY_ID: &store-user stevedore
  AWS_SECRET_ACCESS_KEY: &store-password ${STORE_PASSWORD:-only-reached-from-here}

x-worker: &worker
  <<: *stevedore
  command: [worker]
  stop_grace_period: 30s

x-worker-environment: &worker-environment
  STEVEDORE_COORDINATORS: http://coordinator-1:8901,http://coordinator-2:8901,http://coordinator-3:8901
  STEVEDORE_DATA_DIR: /var/lib/stevedore
  STEVEDORE_FLIGHT_LISTEN: 0.0.0.0:8903

services:
  coordinator-1:
    <<: *coordinator
    environment:
      <<: *coordinator-environment
      STEVEDORE_NAME: coordinator-1
      STEVEDORE_CLUSTER_ADDRESS: http://coordinator-1:8901
      STEVEDORE_CLIENT_ADDRESS: http://coordinator-1:8900
    ports: ["127.0.0.1:8900:8900", "127.0.0.1:8902:8902"]
    volumes: [coordinator-1:/var/lib/stevedore]

  coordinator-2:
    <<: *coordinator
    profiles: [three]
    environment:
      <<: *coordinator-environment
      STEVEDORE_NAME: coordinator-2
      STEVEDORE_CLUSTER_ADDRESS: http://coordinator-2:8901
      STEVEDORE_CLIENT_ADDRESS: http://coordinator-2:8900
    volumes: [coordinator-2:/var/lib/stevedore]

  coordinator-3:
    <<: *coordinator
    profiles: [three]
    environment:
      <<: *coordinator-environment
      STEVEDORE_NAME: coordinator-3
      STEVEDORE_CLUSTER_ADDRESS: http://coordinator-3:8901
      STEVEDORE_CLIENT_ADDRESS: http://coordinator-3:8900
    volumes: [coordinator-3:/var/lib/stevedore]

  worker-1:
    <<: *worker
    environment:
      <<: *worker-environment
      STEVEDORE_WORKER_ID: worker-1
      STEVEDORE_FLIGHT_ADVERTISE: http://worker-1:8903
    volumes: [worker-1:/var/lib/stevedore]

  worker-2:
    <<: *worker
    environment:
      <<: *worker-environment
      STEVEDORE_WORKER_ID: worker-2
      STEVEDORE_FLIGHT_ADVERTISE: http://worker-2:8903
    volumes: [worker-2:/var/lib/stevedore]

  # Any store with conditional writes (If-None-Match), which prevent bootstrapping the cluster twice.
  store:
    image: chrislusf/seaweedfs:4.18
    entrypoint: [weed]
    command: [mini, -dir=/data]
    environment:
      AWS_ACCESS_KEY_ID: *store-user
      AWS_SECRET_ACCESS_KEY: *store-password
    restart: unless-stopped
    volumes: [store:/data]

volumes:
  coordinator-1:
  coordinator-2:
  coordinator-3:
  worker-1:
  worker-2:
  store:
