# Builds a tag's archives, packages, clients and images, and keeps them with the run. It publishes nothing.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v7
      - name: Compare the tag with cmd/margay/VERSION
        run: diff cmd/margay/VERSION <(echo "${GITHUB_REF_NAME#v}")

  check:
    needs: version
    runs-on: ubuntu-latest
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: ./.github/actions/ci
        with:
          tasks: full

  files:
    needs: check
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
          tasks: test-release release
      - uses: actions/upload-artifact@v7
        with:
          name: margay-${{ github.ref_name }}
          path: dist
          if-no-files-found: error

  image:
    needs: check
    runs-on: ubuntu-latest
    timeout-minutes: 30
    strategy:
      matrix:
        arch: [amd64, arm64] # the Dockerfile cross-compiles, so neither needs an emulator
    steps:
      - uses: actions/checkout@v7
      - name: Build an archive for docker load
        run: |
          image="margay:${GITHUB_REF_NAME#v}"
          docker build -f deploy/Dockerfile --platform linux/${{ matrix.arch }} --build-arg COMMIT="$GITHUB_SHA" -t "$image" .
          docker save -o margay-image.tar "$image"
      - if: matrix.arch == 'amd64'
        run: docker run --rm "margay:${GITHUB_REF_NAME#v}" --version
      - uses: actions/upload-artifact@v7
        with:
          name: margay-${{ github.ref_name }}-image-${{ matrix.arch }}
          path: margay-image.tar
          if-no-files-found: error
