#!/bin/sh
# Provides the Postgres that the tests use, unless MARGAY_TEST_POSTGRES names a server or one is
# installed.
#
#   postgres.sh install   installs Debian's package as root; otherwise unpacks it, or conda-forge's,
#                         into bin/postgres
#   postgres.sh run CMD   runs CMD with that copy on PATH
#
# Both report a missing Postgres, and then fail if CI=true.
set -eu
dir=$(cd "$(dirname "$0")/.." && pwd)/bin/postgres

available() {
  for bin in "$dir/bin" "$dir"/usr/lib/postgresql/*/bin; do
    [ -x "$bin/postgres" ] || continue
    PATH=$PATH:$bin
    for lib in "$dir"/usr/lib/*-linux-*; do
      [ ! -d "$lib" ] || export LD_LIBRARY_PATH="${LD_LIBRARY_PATH:+$LD_LIBRARY_PATH:}$lib"
    done
  done
  [ -n "${MARGAY_TEST_POSTGRES:-}" ] || command -v postgres >/dev/null ||
    ls /usr/lib/postgresql/*/bin/postgres >/dev/null 2>&1
}

# unpack needs no privileges, because apt keeps its lists and downloads in a private directory.
unpack() {
  set -- -qq -o Debug::NoLocking=1 -o "Dir::State::Lists=$dir.tmp/lists" -o "Dir::Cache=$dir.tmp"
  mkdir -p "$dir.tmp/lists/partial" "$dir.tmp/archives/partial" &&
    apt-get "$@" update &&
    apt-get "$@" install --download-only --no-install-recommends postgresql || return
  for deb in "$dir.tmp"/archives/*.deb; do dpkg-deb -x "$deb" "$dir.tmp/root" || return; done
  mv "$dir.tmp/root" "$dir" && rm -r "$dir.tmp"
}

install() {
  echo "installing Postgres for the tests"
  if ! command -v apt-get >/dev/null; then
    conda=$(command -v micromamba || command -v conda) &&
      "$conda" create -qy -p "$dir" --override-channels -c conda-forge postgresql
  elif [ "$(id -u)" = 0 ]; then # the server refuses to run as root, and needs the package's user
    apt-get update -q &&
      DEBIAN_FRONTEND=noninteractive apt-get install -yq --no-install-recommends postgresql
  else
    unpack
  fi
}

if [ "$1" = install ]; then
  available || install || echo "the installation failed"
else
  shift
  available || true
  "$@"
fi
available && exit 0
echo "NO POSTGRES: the tests that need it are not run; install postgresql or set MARGAY_TEST_POSTGRES to a URL"
[ "${CI:-}" != true ]
