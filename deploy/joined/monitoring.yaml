# Adds Prometheus and Grafana. Give it after compose.yaml.

# The broker's metrics are at this address, which is loopback by default.
x-scraped: &scraped { environment: { MARGAY_HTTP: "0.0.0.0:7421" } }

x-done: &done { condition: service_completed_successfully }
x-healthy: &healthy { condition: service_healthy }

x-prometheus: &prometheus
  image: prom/prometheus:v3.17.0
  user: "65532:65532" # the owner of the metrics key

services:
  n1: *scraped
  n2: *scraped
  n3: *scraped

  prometheus:
    <<: *prometheus
    restart: unless-stopped
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/var/lib/margay/tsdb]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - prometheus:/var/lib/margay
      - ./prometheus.yaml:/etc/prometheus/prometheus.yml:ro,z
      - ../monitoring/alerts.yaml:/etc/prometheus/alerts.yaml:ro,z
    depends_on: { metrics-ca: *done }

  grafana:
    image: grafana/grafana:13.2.3
    restart: unless-stopped
    environment:
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD:?set it in deploy/joined/.env}
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/margay.json
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - grafana:/var/lib/grafana
      - ../compose/grafana-datasources.yaml:/etc/grafana/provisioning/datasources/margay.yaml:ro,z
      - ../compose/grafana-dashboards.yaml:/etc/grafana/provisioning/dashboards/margay.yaml:ro,z
      - ../monitoring/dashboard.json:/etc/grafana/dashboards/margay.json:ro,z

  # These run once for each `up`, so that Prometheus itself never sees a node's volume and its keys.
  metrics-key:
    image: margay:dev
    pull_policy: never
    command: [key, create, prometheus, --grant=metrics, --expires-in=0, --key-out=/var/lib/margay/metrics.key]
    environment: { MARGAY_CONTEXT: /n1/data/context.yaml, MARGAY_TIMEOUT: 1m }
    volumes: ["n1:/n1:ro", "prometheus:/var/lib/margay"]
    depends_on: { n1: *healthy }
  metrics-ca:
    <<: *prometheus # Margay's image has no cp
    network_mode: none
    entrypoint: [cp, /n1/data/member/certs/ca.crt, /var/lib/margay/ca.crt]
    volumes: ["n1:/n1:ro", "prometheus:/var/lib/margay"]
    depends_on: { metrics-key: *done }

volumes:
  prometheus:
  grafana:
