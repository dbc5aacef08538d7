# Runs the checks that are too slow for each change.
name: weekly

on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  weekly:
    runs-on: ubuntu-latest
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
      volumes:
        - /tmp # containerd keeps its overlays here, and cannot stack them on the container's own
        - /lib/modules:/lib/modules:ro # for modprobe
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        # `.ci/run full`, and the parts of `./task weekly`, which exceed one job's time.
        task: [full, vulnerabilities, test-bench, test-kafka-clients, test-serializers, test-containers, test-slow-link, mutations, long-simulations, long-race, long-variants]
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - name: Install a JDK
        run: apt-get update -q && apt-get install -yq --no-install-recommends default-jdk-headless
      - name: Prepare for nested containers
        if: matrix.task == 'test-containers'
        run: |
          # The runner mounts its own engine's socket. The tests would use that engine, but could reach
          # neither its published ports nor its files. Without the socket, they start a private one.
          umount /var/run/docker.sock
          # Kubernetes services need the firewall to see the packets between pods on one bridge.
          apt-get install -yq --no-install-recommends kmod
          modprobe br_netfilter
      - uses: ./.github/actions/ci
        with:
          tasks: ${{ matrix.task }}
