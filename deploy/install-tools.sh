#!/bin/sh
# Installs the programs that `./task test-deploy` needs and that are not on PATH: iproute2 and
# promtool from Debian, and the others from conda-forge into bin/deploy. It starts no service.
set -eu
dir=$(cd "$(dirname "$0")/.." && pwd)/bin/deploy
PATH=$dir/bin:$PATH
has() { command -v "$1" >/dev/null; }

if ! has ip; then
  apt-get update -q
  apt-get install -yq --no-install-recommends iproute2
fi
if ! { has helm && has docker-compose && has prometheus; }; then
  if ! has micromamba; then
    echo "put helm, docker-compose and prometheus on PATH, or install micromamba" >&2
    exit 1
  fi
  micromamba create -qy -p "$dir" --override-channels -c conda-forge \
    kubernetes-helm=4.2 docker-compose=5.5 prometheus=2.34
fi
if ! has promtool; then # conda-forge lacks it, and installing Debian's package would start a server
  download=$(mktemp -d)
  trap 'rm -rf "$download"' EXIT
  cd "$download"
  apt-get update -q
  if apt-cache show promtool 2>/dev/null | grep -q '^Filename:'; then # a package of its own after Debian 12
    apt-get download promtool
  else
    apt-get download prometheus
  fi
  dpkg-deb -x ./*.deb .
  install -D usr/bin/promtool "$dir/bin/promtool"
fi
