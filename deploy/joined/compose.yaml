# Three joined nodes on one machine. See docs/guide/deploy.md.
name: margay-joined

x-node: &node
  image: margay:dev
  pull_policy: never # the service "n1" builds it
  entrypoint: [margay, serve, "--peers=n1,n2,n3", --secret-file=/var/lib/margay-peers/secret]
  restart: unless-stopped
  stop_grace_period: 90s # above the default of shutdown.timeout
  mem_limit: 2g
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  healthcheck:
    test: [CMD, margay, probe, --ca=/var/lib/margay/data/member/certs/ca.crt, "https://127.0.0.1:7423/readyz/replicas"]
    interval: 3s
    timeout: 10s
    start_period: 5m

services:
  n1:
    <<: *node
    build: { context: ../.., dockerfile: deploy/Dockerfile }
    command: [--name=n1]
    ports: ["127.0.0.1:7423:7423", "127.0.0.1:7426:7420"]
    volumes: ["n1:/var/lib/margay", "peers:/var/lib/margay-peers"]
  n2:
    <<: *node
    command: [--name=n2]
    ports: ["127.0.0.1:7433:7423", "127.0.0.1:7436:7420"]
    volumes: ["n2:/var/lib/margay", "peers:/var/lib/margay-peers"]
  n3:
    <<: *node
    command: [--name=n3]
    ports: ["127.0.0.1:7443:7423", "127.0.0.1:7446:7420"]
    volumes: ["n3:/var/lib/margay", "peers:/var/lib/margay-peers"]

volumes:
  n1:
  n2:
  n3:
  peers: # the secret that admits nodes; the first to start creates it
