# One broker. Build the image first, with deploy/image/build.
#
# This machine reaches Kafka at localhost:9092, the console at http://localhost:8080 and MQTT at localhost:1883. Other
# containers use broker:19092. Nothing asks for a login, so the ports are published only on loopback.
name: tidemark-single

services:
  broker:
    image: ${TIDEMARK_IMAGE:-tidemark:0.3.0}
    command: [server, --http, "0.0.0.0:8080", --mqtt, "0.0.0.0:1883", --allow-plaintext]
    environment:
      KAFKA_ADVERTISED_LISTENERS: CONTAINERS://broker:19092,HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTAINERS:PLAINTEXT,HOST:PLAINTEXT
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8080:8080", "127.0.0.1:1883:1883"]
    volumes: ["data:/var/lib/tidemark"]
    healthcheck: {test: [CMD, tidemark, health], interval: 3s, start_period: 5m}
    read_only: true
    restart: unless-stopped

volumes:
  data:
