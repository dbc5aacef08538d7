# Runs the gate, which each change must pass, and the race detector for each pull request.
name: check

on:
  push:
    branches: ["**"] # for a tag, the release workflow runs more
  pull_request:

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  # A cancelled run saves no cache, and only the default branch saves one.
  cancel-in-progress: ${{ github.ref_name != github.event.repository.default_branch }}

jobs:
  check:
    runs-on: ubuntu-latest
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: ./.github/actions/ci

  # A job of its own, because the detector needs every package compiled again, which would slow the gate down.
  race:
    if: github.event_name == 'pull_request'
    runs-on: ubuntu-latest
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: ./.github/actions/ci
        with:
          tasks: test-race
