# Runs what each change must pass.
name: check

on:
  push:
    branches: ["**"] # for a tag, the release workflow calls this one
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    runs-on: ubuntu-latest
    # The tests install Debian packages, and need root for network namespaces and mounts.
    container:
      image: golang:1.26-bookworm
      options: --privileged
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests build the earlier releases
      - run: git config --global --add safe.directory "$PWD"
      - run: apt-get update -q && apt-get install -yq --no-install-recommends bzip2
      - uses: mamba-org/setup-micromamba@v2
      - run: bash .ci/run
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          path: bin/ci/*.log
