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
    # The tests install Debian packages, and need root for network namespaces and mounts.
    container:
      image: golang:1.26-bookworm
      options: --privileged
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        # The parts of `./task weekly`, which exceed one job's time.
        task: [test-bench, compat-all, test-kafka-clients, test-containers, test-slow-link, mutations, long-simulations, long-race, long-variants]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests build the earlier releases
      - run: git config --global --add safe.directory "$PWD"
      - run: apt-get update -q && apt-get install -yq --no-install-recommends bzip2 default-jdk-headless
      - uses: mamba-org/setup-micromamba@v2
      - run: bash .ci/run ${{ matrix.task }}
