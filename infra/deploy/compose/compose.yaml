# Three brokers with TLS and tokens, and MinIO as their bucket, on one machine.
# Run `make image image-minio` and ./setup.sh first. See infra/docs/deploying.md.
name: varve

x-restricted: &restricted
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]

x-broker: &broker
  <<: *restricted
  image: ${VARVE_IMAGE:-localhost/varve:dev}
  depends_on: [minio]
  mem_limit: ${BROKER_MEMORY:-1g}
  cpus: ${BROKER_CPUS:-2}
  stop_grace_period: 1m
  environment:
    VARVE_CATALOG_PEERS: b1=https://b1:4500,b2=https://b2:4500,b3=https://b3:4500
    VARVE_CATALOG_PEER_LISTEN: https://0.0.0.0:4500
    VARVE_CATALOG_LISTEN: https://0.0.0.0:4600
    VARVE_KAFKA_LISTEN: 0.0.0.0:9092
    VARVE_CERTS_DIR: /etc/varve/certs
    VARVE_ROOT_TOKEN_FILE: /etc/varve/root-token
    VARVE_OBJECTS: s3://varve/cluster?endpoint=http://minio:9000&region=us-east-1
    AWS_ACCESS_KEY_ID: varve
    AWS_SECRET_ACCESS_KEY: ${MINIO_PASSWORD:?run ./setup.sh first}
    AWS_EC2_METADATA_DISABLED: "true"

services:
  b1:
    <<: *broker
    command: [server, --broker=b1, "--kafka-advertise=127.0.0.1:9092"]
    ports: ["127.0.0.1:4400:4400", "127.0.0.1:4401:4401", "127.0.0.1:9092:9092"]
    volumes:
      - b1:/var/lib/varve
      - ./secrets/b1:/etc/varve/certs:ro,z
      - ./secrets/root-token:/etc/varve/root-token:ro,z
  b2:
    <<: *broker
    command: [server, --broker=b2, "--kafka-advertise=127.0.0.1:9093"]
    ports: ["127.0.0.1:4410:4400", "127.0.0.1:4411:4401", "127.0.0.1:9093:9092"]
    volumes:
      - b2:/var/lib/varve
      - ./secrets/b2:/etc/varve/certs:ro,z
      - ./secrets/root-token:/etc/varve/root-token:ro,z
  b3:
    <<: *broker
    command: [server, --broker=b3, "--kafka-advertise=127.0.0.1:9094"]
    ports: ["127.0.0.1:4420:4400", "127.0.0.1:4421:4401", "127.0.0.1:9094:9092"]
    volumes:
      - b3:/var/lib/varve
      - ./secrets/b3:/etc/varve/certs:ro,z
      - ./secrets/root-token:/etc/varve/root-token:ro,z

  # MinIO publishes no port. Only the containers of this file use it.
  minio:
    <<: *restricted
    image: ${MINIO_IMAGE:-localhost/varve-minio:dev}
    command: [server, --quiet, --certs-dir=/tmp/certs, /data]
    tmpfs: [/tmp]
    environment:
      HOME: /tmp
      MINIO_ROOT_USER: varve
      MINIO_ROOT_PASSWORD: ${MINIO_PASSWORD:?run ./setup.sh first}
      MINIO_BROWSER: "off"
      MINIO_UPDATE: "off"
    volumes: ["minio:/data"]

volumes:
  b1:
  b2:
  b3:
  minio:
