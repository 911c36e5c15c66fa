# Three brokers, of which any one may fail. Build the image first, with deploy/image/build.
#
# This machine reaches Kafka at localhost:9092, 9093 and 9094, and the consoles at the ports 8080, 8081 and 8082. Other
# containers use broker-1:19092 and so on. Nothing asks for a login, so the ports are published only on loopback.
name: tidemark-cluster

x-broker: &broker
  image: ${TIDEMARK_IMAGE:-tidemark:0.3.0}
  command: [server, --http, "0.0.0.0:8080", --allow-plaintext]
  healthcheck: {test: [CMD, tidemark, health], interval: 3s, start_period: 5m}
  read_only: true
  restart: unless-stopped
  stop_grace_period: 60s

x-settings: &settings
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker-1:19093,2@broker-2:19093,3@broker-3:19093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTAINERS:PLAINTEXT,HOST:PLAINTEXT
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  TIDEMARK_BOOTSTRAP: localhost:19092

services:
  broker-1:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: CONTAINERS://broker-1:19092,HOST://localhost:9092
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8080:8080"]
    volumes: ["data-1:/var/lib/tidemark"]
  broker-2:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: CONTAINERS://broker-2:19092,HOST://localhost:9093
    ports: ["127.0.0.1:9093:9093", "127.0.0.1:8081:8080"]
    volumes: ["data-2:/var/lib/tidemark"]
  broker-3:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: CONTAINERS://broker-3:19092,HOST://localhost:9094
    ports: ["127.0.0.1:9094:9094", "127.0.0.1:8082:8080"]
    volumes: ["data-3:/var/lib/tidemark"]

volumes:
  data-1:
  data-2:
  data-3:
