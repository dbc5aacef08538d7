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
# conda-forge lacks promtool, and Debian has version 3 only from forky on. That package needs only
# libc 2.34, so it is unpacked with package lists of its own, which leaves the system's alone.
if ! promtool --version 2>&1 | grep -q 'version [3-9]'; then
  apt-get update -q
  # shellcheck disable=SC2016 # apt expands it
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)
  if [ -z "$mirror" ]; then
    echo "put promtool 3 or later on PATH: apt has no Debian mirror" >&2
    exit 1
  fi
  download=$(mktemp -d)
  trap 'rm -rf "$download"' EXIT
  cd "$download"
  mkdir -p lists/partial
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg target=Packages] $mirror forky main" >sources.list
  forky() {
    apt-get -q -o Dir::Etc::SourceList="$download/sources.list" -o Dir::Etc::SourceParts=- \
      -o Dir::State::Lists="$download/lists" -o Dir::Cache="$download" "$@"
  }
  forky update
  forky download promtool
  dpkg-deb -x ./*.deb .
  install -D usr/bin/promtool "$dir/bin/promtool"
fi
