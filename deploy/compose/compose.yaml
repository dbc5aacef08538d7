# A cluster on one machine. See docs/reference/deploy.md.
name: margay

x-margay: &margay
  image: margay:dev
  pull_policy: never # the service "ca" builds it
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-done: &done { condition: service_completed_successfully }
x-healthy: &healthy { condition: service_healthy }
x-check: &check { interval: 3s, timeout: 10s, start_period: 5m }

x-cert: &cert
  <<: *margay
  network_mode: none
  entrypoint: [margay, cert, --dir=/var/lib/margay-ca, --out=/var/lib/margay/certs]
  depends_on: { ca: *done }

x-controlplane: &controlplane
  <<: *margay
  restart: unless-stopped
  entrypoint:
    - margay
    - controlplane
    - --certs=/var/lib/margay/certs
    - --advertise=https://cp1:7421,https://cp2:7431
    - --write-context=/var/lib/margay/admin.yaml
  environment:
    MARGAY_POSTGRES: postgres://margay@postgres/margay?sslmode=disable
    PGPASSWORD: &password ${POSTGRES_PASSWORD:?set it in deploy/compose/.env}
    MARGAY_GATEWAYS: https://gateway-tls:7434
    # For commands that run in the container.
    MARGAY_CONTEXT: /var/lib/margay/admin.yaml
    MARGAY_CA: /var/lib/margay/certs/ca.crt

x-broker: &broker
  <<: *margay
  restart: unless-stopped
  stop_grace_period: 90s # above the default of shutdown.timeout
  mem_limit: 2g
  environment:
    MARGAY_HTTP: 0.0.0.0:7423
    MARGAY_CLUSTER_CERTS: /var/lib/margay/certs
    MARGAY_CLUSTER_CONTROLPLANES: https://cp1:7421,https://cp2:7431
  healthcheck:
    <<: *check
    test: [CMD, margay, probe, --ca=/var/lib/margay/certs/ca.crt, "https://127.0.0.1:7423/readyz/replicas"]

# Each broker and instance has its own port, so that its advertised address also works on the host.
services:
  b1:
    <<: *broker
    command: [broker, --name=b1, --advertise=b1, "--listen=0.0.0.0:7420"]
    ports: ["127.0.0.1:7420:7420/udp", "127.0.0.1:7420:7420/tcp"]
    volumes: ["b1:/var/lib/margay"]
    depends_on: { b1-cert: *done }
  b2:
    <<: *broker
    command: [broker, --name=b2, --advertise=b2, "--listen=0.0.0.0:7430"]
    ports: ["127.0.0.1:7430:7430/udp", "127.0.0.1:7430:7430/tcp"]
    volumes: ["b2:/var/lib/margay"]
    depends_on: { b2-cert: *done }
  b3:
    <<: *broker
    command: [broker, --name=b3, --advertise=b3, "--listen=0.0.0.0:7440"]
    ports: ["127.0.0.1:7440:7440/udp", "127.0.0.1:7440:7440/tcp"]
    volumes: ["b3:/var/lib/margay"]
    depends_on: { b3-cert: *done }

  cp1:
    <<: *controlplane
    command: [--name=cp1, "--listen=0.0.0.0:7421"]
    ports: ["127.0.0.1:7421:7421"]
    volumes: ["cp1:/var/lib/margay"]
    depends_on: { cp1-cert: *done, postgres: *healthy }
    healthcheck:
      <<: *check
      test: [CMD, margay, probe, "https://127.0.0.1:7421/readyz"]
  cp2:
    <<: *controlplane
    command: [--name=cp2, "--listen=0.0.0.0:7431"]
    ports: ["127.0.0.1:7431:7431"]
    volumes: ["cp2:/var/lib/margay"]
    depends_on: { cp2-cert: *done, postgres: *healthy }
    healthcheck:
      <<: *check
      test: [CMD, margay, probe, "https://127.0.0.1:7431/readyz"]

  gateway:
    <<: *margay
    restart: unless-stopped
    command:
      - gateway
      - --listen=0.0.0.0:7424
      - --plain-http
      - --brokers=b1:7420,b2:7430,b3:7440
      - --controlplane=https://cp1:7421,https://cp2:7431
      - --ca=/trust/ca.crt
    ports: ["127.0.0.1:7424:7424"]
    volumes: ["trust:/trust:ro"]
    # A log that is created before all three brokers have joined has one copy until then.
    depends_on: &cluster { b1: *healthy, b2: *healthy, b3: *healthy, cp1: *healthy, cp2: *healthy }
    healthcheck:
      <<: *check
      test: [CMD, margay, probe, "http://127.0.0.1:7424/readyz"]

  # For the Python and TypeScript clients, which send a context's key only over TLS.
  gateway-tls:
    <<: *margay
    restart: unless-stopped
    command:
      - gateway
      - --listen=0.0.0.0:7434
      - --tls-cert=/var/lib/margay/certs/gateway-tls.crt
      - --tls-key=/var/lib/margay/certs/gateway-tls.key
      - --brokers=b1:7420,b2:7430,b3:7440
      - --controlplane=https://cp1:7421,https://cp2:7431
      - --ca=/var/lib/margay/certs/ca.crt
    ports: ["127.0.0.1:7434:7434"]
    volumes: ["gateway-tls:/var/lib/margay:ro"]
    depends_on: { <<: *cluster, gateway-tls-cert: *done }
    healthcheck:
      <<: *check
      test: [CMD, margay, probe, --ca=/var/lib/margay/certs/ca.crt, "https://127.0.0.1:7434/readyz"]

  postgres:
    # Another major version refuses this one's volume, so it needs a step in the changelog.
    image: postgres:18
    restart: unless-stopped
    environment: { POSTGRES_USER: margay, POSTGRES_PASSWORD: *password }
    volumes: ["postgres:/var/lib/postgresql"]
    healthcheck:
      <<: *check
      test: [CMD, pg_isready, --host=127.0.0.1, --username=margay]

  prometheus:
    image: prom/prometheus:v3.17.0
    restart: unless-stopped
    user: "65532:65532" # the owner of the metrics key
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/var/lib/margay/tsdb]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - prometheus:/var/lib/margay
      - trust:/trust:ro
      - ./prometheus.yaml:/etc/prometheus/prometheus.yml:ro,z
      - ../monitoring/alerts.yaml:/etc/prometheus/alerts.yaml:ro,z
    depends_on: { metrics-key: *done }

  grafana:
    image: grafana/grafana:13.2.3
    restart: unless-stopped
    environment:
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD:?set it in deploy/compose/.env}
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/margay.json
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - grafana:/var/lib/grafana
      - ./grafana-datasources.yaml:/etc/grafana/provisioning/datasources/margay.yaml:ro,z
      - ./grafana-dashboards.yaml:/etc/grafana/provisioning/dashboards/margay.yaml:ro,z
      - ../monitoring/dashboard.json:/etc/grafana/dashboards/margay.json:ro,z

  # These run once for each `up`. They keep the CA and the metrics key, and renew the certificates.
  ca:
    <<: *margay
    build: { context: ../.., dockerfile: deploy/Dockerfile }
    pull_policy: build
    network_mode: none
    command: [cert, --dir=/var/lib/margay-ca, --out=/var/lib/margay]
    volumes: ["ca:/var/lib/margay-ca", "trust:/var/lib/margay"]
  b1-cert:
    <<: *cert
    command: [b1]
    volumes: ["ca:/var/lib/margay-ca:ro", "b1:/var/lib/margay"]
  b2-cert:
    <<: *cert
    command: [b2]
    volumes: ["ca:/var/lib/margay-ca:ro", "b2:/var/lib/margay"]
  b3-cert:
    <<: *cert
    command: [b3]
    volumes: ["ca:/var/lib/margay-ca:ro", "b3:/var/lib/margay"]
  cp1-cert:
    <<: *cert
    command: [cp1, --role=controlplane]
    volumes: ["ca:/var/lib/margay-ca:ro", "cp1:/var/lib/margay"]
  cp2-cert:
    <<: *cert
    command: [cp2, --role=controlplane]
    volumes: ["ca:/var/lib/margay-ca:ro", "cp2:/var/lib/margay"]
  gateway-tls-cert:
    <<: *cert
    command: [gateway-tls, --role=gateway]
    volumes: ["ca:/var/lib/margay-ca:ro", "gateway-tls:/var/lib/margay"]
  metrics-key:
    <<: *margay
    command: [key, create, prometheus, --grant=metrics, --expires-in=0, --key-out=/var/lib/margay/metrics.key]
    environment: { MARGAY_CONTEXT: /cp1/admin.yaml, MARGAY_TIMEOUT: 1m }
    volumes: ["cp1:/cp1:ro", "prometheus:/var/lib/margay"]
    depends_on: *cluster

volumes:
  ca: # the CA's key and controlplane.secret: back it up
  trust: # ca.crt alone
  b1:
  b2:
  b3:
  cp1:
  cp2:
  gateway-tls:
  postgres:
  prometheus:
  grafana:
