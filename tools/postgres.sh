#!/bin/sh
# Finds the Postgres that the tests use: MARGAY_TEST_POSTGRES, or else installed server binaries.
#
#   postgres.sh install   installs the distribution's package if that needs no password
#   postgres.sh report    reports a missing Postgres, and fails if CI=true
set -eu

available() {
  [ -n "${MARGAY_TEST_POSTGRES:-}" ] || command -v postgres >/dev/null ||
    ls /usr/lib/postgresql/*/bin/postgres >/dev/null 2>&1
}

as_root() {
  if [ "$(id -u)" = 0 ]; then "$@"; else sudo -n "$@"; fi
}

available && exit 0
if [ "$1" = install ] && command -v apt-get >/dev/null && as_root true 2>/dev/null; then
  echo "installing the postgresql package for the tests"
  as_root apt-get update -q &&
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -yq --no-install-recommends postgresql ||
    echo "the installation failed"
  available && exit 0
fi
echo "NO POSTGRES: the tests that need it are not run; install postgresql or set MARGAY_TEST_POSTGRES to a URL"
[ "${CI:-}" != true ]
