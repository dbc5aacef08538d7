#!/usr/bin/env bash
# Installs Confluent's serializers for Python, Node.js and Go, and the registry client of KafkaJS, into the
# given directory. It needs Go, gcc, micromamba and Node.js.
set -euo pipefail
dir=$(realpath -m "$1")

conda() { [ -d "$1/conda-meta" ] || micromamba create -qy --override-channels -c conda-forge -p "$@"; }
conda "$dir/python" python-confluent-kafka=2.14 fastavro protobuf googleapis-common-protos jsonschema \
  httpx authlib cachetools attrs certifi pyrsistent orjson

if [ ! -d "$dir/node/node_modules/@confluentinc/schemaregistry" ]; then
  npm install --ignore-scripts --prefix "$dir/node" \
    @confluentinc/schemaregistry@1.10.1 @kafkajs/confluent-schema-registry@4.1.0
fi

# Confluent's module links librdkafka, so it stays out of the workspace.
CGO_ENABLED=1 GOWORK=off go -C "$(dirname "$0")/testdata/serializers/go" build -o "$dir/serializers" .
