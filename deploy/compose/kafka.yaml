# Serves Kafka clients. Give it after compose.yaml; see docs/guide/kafka.md.
services:
  b1:
    environment: { MARGAY_KAFKA_LISTEN: "0.0.0.0:9092" }
    ports: ["127.0.0.1:9092:9092"]
  b2:
    environment: { MARGAY_KAFKA_LISTEN: "0.0.0.0:9093" }
    ports: ["127.0.0.1:9093:9093"]
  b3:
    environment: { MARGAY_KAFKA_LISTEN: "0.0.0.0:9094" }
    ports: ["127.0.0.1:9094:9094"]
