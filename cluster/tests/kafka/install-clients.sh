#!/usr/bin/env bash
# Installs the Kafka clients that the tests run as programs: Debian's system-wide, which needs root, and
# the rest into the given directory. It needs Go, micromamba, Node.js and a JDK.
set -euo pipefail
dir=$(realpath -m "$1")

debian=(kcat python3-confluent-kafka python3-kafka python3-lz4 python3-snappy python3-zstandard rsyslog-kafka)
if ! dpkg -s "${debian[@]}" >/dev/null 2>&1; then
  apt-get update -q
  DEBIAN_FRONTEND=noninteractive apt-get install -yq --no-install-recommends "${debian[@]}"
fi

conda() { [ -d "$1/conda-meta" ] || micromamba create -qy --override-channels -c conda-forge -p "$@"; }
conda "$dir/python" python-confluent-kafka kafka-python aiokafka python-snappy lz4 zstandard cramjam
conda "$dir/trino" --no-deps trino-server # its Kafka plugin contains the Java client

if [ ! -d "$dir/node/node_modules/@platformatic/kafka" ]; then
  npm install --prefix "$dir/node" kafkajs@2.2.4 @platformatic/kafka@2.20.0
fi

# The workspace has one version of each library, so this older sarama has its own module.
GOWORK=off go -C "$(dirname "$0")/testdata/sarama" build -o "$dir/sarama" .
