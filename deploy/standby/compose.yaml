# A standby, and the node that it becomes. See docs/reference/deploy.md.
name: margay-standby

x-margay: &margay
  image: margay:dev
  restart: unless-stopped
  stop_grace_period: 90s # above the default of shutdown.timeout
  mem_limit: 2g
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  volumes: ["data:/var/lib/margay"] # the copy, and the primary's context

services:
  standby:
    <<: *margay
    build: { context: ../.., dockerfile: deploy/Dockerfile }
    # The default name is the container's, so each new container would leave a silent standby behind.
    command: [standby, --context=primary, --data=/var/lib/margay/data, "--name=${STANDBY_NAME:-standby}"]
  node:
    <<: *margay
    profiles: [promoted]
    command: [serve, --no-create, "--listen=0.0.0.0:7420", "--http=0.0.0.0:7421", "--advertise=${ADVERTISE:-127.0.0.1}"]
    ports: ["7420-7421:7420-7421", "7420:7420/udp"]

volumes:
  data:
