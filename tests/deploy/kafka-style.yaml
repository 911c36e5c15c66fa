# Services with the variables that the images of Apache Kafka and Bitnami take: a cluster with a controller of its own, and
# a single broker.
name: kafka-style

x-cluster: &cluster
  CLUSTER_ID: dGlkZW1hcmstY29tcG9zZQ
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@controller:9093
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
  KAFKA_HEAP_OPTS: -Xmx1G
  KAFKA_LOG_DIRS: /var/lib/kafka/data

services:
  controller:
    image: ${TIDEMARK_IMAGE}
    volumes: ["controller:/var/lib/kafka/data"]
    environment:
      <<: *cluster
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: controller
      KAFKA_LISTENERS: CONTROLLER://:9093
  broker:
    image: ${TIDEMARK_IMAGE}
    volumes: ["broker:/var/lib/kafka/data"]
    environment:
      <<: *cluster
      KAFKA_NODE_ID: 2
      KAFKA_PROCESS_ROLES: broker
      KAFKA_LISTENERS: PLAINTEXT://:9092,OUTSIDE://:29092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://broker:9092,OUTSIDE://localhost:29092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT
      KAFKA_NUM_PARTITIONS: 4
  single:
    image: ${TIDEMARK_IMAGE}
    volumes: ["single:/bitnami"]
    environment:
      - KAFKA_CFG_NODE_ID=0
      - KAFKA_CFG_PROCESS_ROLES=controller,broker
      - KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@single:9093
      - KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
      - KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093
      - KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://:9092
      - KAFKA_CFG_NUM_PARTITIONS=4

volumes:
  controller:
  broker:
  single:
