# Serves the host's Kafka clients without TLS or a login, for development. Give it after compose.yaml.
x-open: &open { MARGAY_KAFKA_DEV: "true", MARGAY_KAFKA_PLAINTEXT: "true" }

services:
  n1:
    environment: { <<: *open, MARGAY_KAFKA_ADVERTISE: "127.0.0.1:9092" }
    ports: ["127.0.0.1:9092:9092"]
  n2:
    environment: { <<: *open, MARGAY_KAFKA_ADVERTISE: "127.0.0.1:9093" }
    ports: ["127.0.0.1:9093:9092"]
  n3:
    environment: { <<: *open, MARGAY_KAFKA_ADVERTISE: "127.0.0.1:9094" }
    ports: ["127.0.0.1:9094:9092"]
