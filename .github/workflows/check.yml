# Runs the gate, which each change must pass.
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
      image: golang:1.26-bookworm
      options: --privileged --init
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: ./.github/actions/ci
