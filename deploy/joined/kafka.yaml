# Serves the host's Kafka clients over TLS, with a login. Give it after compose.yaml.
x-kafka: &kafka { MARGAY_KAFKA_LISTEN: "0.0.0.0:9092" }

services:
  n1:
    environment: { <<: *kafka, MARGAY_KAFKA_ADVERTISE: "127.0.0.1:9092" }
    ports: ["127.0.0.1:9092:9092"]
  n2:
    environment: { <<: *kafka, MARGAY_KAFKA_ADVERTISE: "127.0.0.1:9093" }
    ports: ["127.0.0.1:9093:9092"]
  n3:
    environment: { <<: *kafka, MARGAY_KAFKA_ADVERTISE: "127.0.0.1:9094" }
    ports: ["127.0.0.1:9094:9092"]
