#!/bin/sh
# Provides the S3 server of the tests, which start it themselves on loopback.
#
#   seaweedfs.sh install   unpacks conda-forge's SeaweedFS into bin/seaweedfs
#   seaweedfs.sh run CMD   runs CMD with MARGAY_TEST_SEAWEEDFS naming that program, unless it names another
#
# Both report a missing SeaweedFS, and then fail if CI=true.
set -eu
dir=$(cd "$(dirname "$0")/.." && pwd)/bin/seaweedfs
weed=${MARGAY_TEST_SEAWEEDFS:-$dir/bin/weed}

if [ "$1" = install ]; then
  if [ ! -x "$weed" ] && conda=$(command -v micromamba || command -v conda); then
    echo "installing SeaweedFS for the tests"
    "$conda" create -qy -p "$dir" --override-channels -c conda-forge seaweedfs=4.18 || echo "the installation failed"
  fi
else
  shift
  [ ! -x "$weed" ] || export MARGAY_TEST_SEAWEEDFS="$weed"
  "$@"
fi
[ ! -x "$weed" ] || exit 0
echo "NO SEAWEEDFS: the tests of S3 are not run; install micromamba, or set MARGAY_TEST_SEAWEEDFS to the program weed"
[ "${CI:-}" != true ]
