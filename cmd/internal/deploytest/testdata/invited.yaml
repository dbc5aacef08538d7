# Nodes of the previous release, joined by invitation, with the names and volumes of deploy/joined.
x-node: &node
  image: ${RELEASED_IMAGE}
  entrypoint: [margay, serve, "--listen=0.0.0.0:7420", "--http=0.0.0.0:7421"]

services:
  n1:
    <<: *node
    command: [--name=n1, --advertise=n1]
    ports: ["127.0.0.1:7423:7421"]
    volumes: ["n1:/var/lib/margay"]
  n2:
    <<: *node
    command: [--name=n2, --advertise=n2]
    environment: [MARGAY_JOIN]
    ports: ["127.0.0.1:7433:7421"]
    volumes: ["n2:/var/lib/margay"]
  n3:
    <<: *node
    command: [--name=n3, --advertise=n3]
    environment: [MARGAY_JOIN]
    ports: ["127.0.0.1:7443:7421"]
    volumes: ["n3:/var/lib/margay"]

volumes:
  n1:
  n2:
  n3:
