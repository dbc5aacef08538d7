#!/bin/sh
# Installs the programs that `./task test-deploy` needs and that are not on PATH: iproute2 from
# Debian, and the others from conda-forge into bin/deploy. It starts no service.
set -eu
dir=$(cd "$(dirname "$0")/.." && pwd)/bin/deploy
PATH=$dir/bin:$PATH
has() { command -v "$1" >/dev/null; }

if ! has ip; then
  apt-get update -q
  apt-get install -yq --no-install-recommends iproute2
fi
has helm && has docker-compose && has prometheus && exit 0
if ! has micromamba; then
  echo "put helm, docker-compose and prometheus on PATH, or install micromamba" >&2
  exit 1
fi
micromamba create -qy -p "$dir" --override-channels -c conda-forge \
  kubernetes-helm=4.2 docker-compose=5.5 prometheus=2.34
