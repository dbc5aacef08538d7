#!/bin/sh
# Installs what the clients are compared with: BullMQ into bin/bullmq, and Redis from conda-forge into
# bin/redis unless redis-server is on the path.
set -eu
bin=$(cd "$(dirname "$0")/.." && pwd)/bin
[ -d "$bin/bullmq/node_modules/bullmq" ] || npm install --silent --ignore-scripts --prefix "$bin/bullmq" bullmq@6.9.14 ioredis@6
command -v redis-server >/dev/null || [ -x "$bin/redis/bin/redis-server" ] ||
  micromamba create -qy -p "$bin/redis" --override-channels -c conda-forge redis-server
