#!/bin/sh
# Installs the oldest supported Python with the client's libraries, ruff, mypy and pytest into
# bin/python, from conda-forge. It does nothing if MARGAY_TEST_PYTHON names another interpreter.
set -eu
dir=$(cd "$(dirname "$0")/../.." && pwd)/bin/python
[ "${MARGAY_TEST_PYTHON:-$dir/bin/python}" = "$dir/bin/python" ] || exit 0
packages="python=3.10 httpx=0.28 pyyaml typing_extensions pip hatchling ruff=0.16 mypy=1.20 types-pyyaml pytest=9 gunicorn opentelemetry-sdk"
packages="$packages fastapi uvicorn uvloop"
[ "$(cat "$dir/packages" 2>/dev/null)" != "$packages" ] || exit 0
if ! command -v micromamba >/dev/null; then
  echo "install micromamba, or set MARGAY_TEST_PYTHON to a Python with: $packages" >&2
  exit 1
fi
rm -rf "$dir"
# shellcheck disable=SC2086 # one word for each package
micromamba create -qy -p "$dir" --override-channels -c conda-forge $packages
echo "$packages" >"$dir/packages"
