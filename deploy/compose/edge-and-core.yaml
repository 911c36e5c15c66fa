# A core, and the edge plant-7 that joins it. Build the image first, with deploy/image/build.
#
#   curl localhost:8081/v1/streams/sensors/records --json '{"t":21.5}'      # at the edge
#   curl localhost:8080/v1/streams/plant-7.sensors/records                  # in the core
#
# Both ports also have a console. Kafka is at localhost:9092 for the core and localhost:9093 for the edge, and the edge has
# MQTT at localhost:1883. Nothing asks for a login, so the ports are published only on loopback.
name: tidemark-sites

x-broker: &broker
  image: &image ${TIDEMARK_IMAGE:-tidemark:0.3.0}
  command: [server, --http, "0.0.0.0:8080", --allow-plaintext]
  healthcheck: {test: [CMD, tidemark, health], interval: 3s, start_period: 5m}
  read_only: true
  restart: unless-stopped

services:
  core:
    <<: *broker
    environment:
      KAFKA_ADVERTISED_LISTENERS: CONTAINERS://core:19092,HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTAINERS:PLAINTEXT,HOST:PLAINTEXT
      TIDEMARK_EDGE_LISTENER: 0.0.0.0:7443
      TIDEMARK_EDGE_ADVERTISED: core:7443
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8080:8080"]
    volumes: ["core:/var/lib/tidemark"]

  # This hands the edge its token, as an operator would. Later runs change nothing.
  invite:
    image: *image
    command: [edge, invite, plant-7, --token-file, /var/lib/tidemark/plant-7, --bootstrap, "core:19092"]
    volumes: ["tokens:/var/lib/tidemark"]
    depends_on:
      core: {condition: service_healthy}

  edge:
    <<: *broker
    command: [server, --join-file, /tokens/plant-7, --http, "0.0.0.0:8080", --mqtt, "0.0.0.0:1883", --allow-plaintext]
    environment:
      KAFKA_ADVERTISED_LISTENERS: CONTAINERS://edge:19092,HOST://localhost:9093
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTAINERS:PLAINTEXT,HOST:PLAINTEXT
      TIDEMARK_BOOTSTRAP: localhost:19092
      TIDEMARK_JOIN_PROXY: none
    ports: ["127.0.0.1:9093:9093", "127.0.0.1:8081:8080", "127.0.0.1:1883:1883"]
    volumes: ["edge:/var/lib/tidemark", "tokens:/tokens:ro"]
    depends_on:
      invite: {condition: service_completed_successfully}

volumes:
  core:
  edge:
  tokens:
