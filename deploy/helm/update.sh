#!/bin/sh
# Replaces the outdated pods of a release, one at a time: its joined nodes, or else its control plane
# pods and then its brokers.
#
# Usage: update.sh RELEASE [KUBECTL_FLAG...]
#
# A pod is evicted only while all others are ready and `margay status` is healthy. The eviction also
# respects the disruption budget, so it cannot overlap with a node drain. If a step takes longer than
# TIMEOUT seconds (default 1800), the script stops. Running it again continues the update.
set -eu
release=${1:?usage: update.sh RELEASE [KUBECTL_FLAG...]}
shift
flags=$*
min_format=9 # the lowest format version that this chart's release runs

# kubectl's --request-timeout does not bound exec, and in a pod it disables the service account.
limit=
if command -v timeout >/dev/null; then limit="timeout 60"; fi
# shellcheck disable=SC2086 # these are separate words
k() { $limit kubectl $flags "$@"; }
field() { k get "$1" -o "jsonpath={$2}"; }
revision() { field "pod/$1" .metadata.labels.controller-revision-hash; }

await() {
  what=$1
  shift
  end=$(($(date +%s) + ${TIMEOUT:-1800}))
  until why=$("$@" 2>&1); do
    if [ "$(date +%s)" -ge "$end" ]; then
      printf 'timed out waiting for %s\n%s\n' "$what" "$why" >&2
      exit 1
    fi
    sleep 2
  done
}

observed() {
  generation=$(field "$1" .metadata.generation) && [ "$(field "$1" .status.observedGeneration)" = "$generation" ]
}

# A terminating pod may still be marked ready.
ready() {
  [ "$(field "pod/$1" '.status.conditions[?(@.type=="Ready")].status}{.metadata.deletionTimestamp')" = True ] ||
    { echo "$1 is not ready"; return 1; }
}

healthy() {
  for each in $pods; do ready "$each" || return 1; done
  # A client's open transaction fails the command but not the verdict, and must not hold up an update.
  verdict=$(k exec "$first-0" -- margay status -o raw) || [ "$verdict" = healthy ]
}

# A new pod would exit, and the version cannot rise while one is down.
check_format() {
  version=$(k exec "$first-0" -- margay status | sed -n 's/^format  *version \([0-9]*\).*/\1/p')
  if [ "${version:-$min_format}" -lt "$min_format" ]; then
    echo "the cluster has format version $version: take a backup, and run this first:" >&2
    echo "  kubectl exec $first-0 -- margay format raise $min_format --yes" >&2
    exit 1
  fi
}

evict() {
  healthy && printf '{"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"%s"}}' "$1" |
    k create --raw "/api/v1/namespaces/$namespace/pods/$1/eviction" -f -
}

replaced() { [ "$(revision "$1")" = "$2" ] && ready "$1"; }

joined=$(k get "statefulset/$release-node" --ignore-not-found -o name)
sets="$release-controlplane $release-broker"
[ -z "$joined" ] || sets=$release-node
first=${sets%% *}

namespace=$(field "statefulset/$first" .metadata.namespace)
pods=
for set in $sets; do
  strategy=$(field "statefulset/$set" .spec.updateStrategy.type)
  if [ "$strategy" != OnDelete ]; then
    echo "$set has the update strategy $strategy, so Kubernetes may stop a second pod; set OnDelete" >&2
    exit 1
  fi
  i=$(field "statefulset/$set" .spec.replicas)
  while [ "$i" -gt 0 ]; do
    i=$((i - 1))
    pods="$pods $set-$i"
  done
done

for pod in $pods; do
  set=statefulset/${pod%-*}
  await "Kubernetes to read $set" observed "$set"
  await "$pod to exist" revision "$pod"
  want=$(field "$set" .status.updateRevision)
  have=$(revision "$pod")
  [ "$have" != "$want" ] || continue
  # DNS caches must learn the last replaced pod's address, even if an earlier run replaced it.
  await "a healthy cluster before replacing $pod" healthy
  check_format
  pause=$(field "$set" .spec.minReadySeconds)
  sleep "${pause:-0}"
  echo "replacing $pod"
  await "a healthy cluster before replacing $pod" evict "$pod"
  await "the new $pod" replaced "$pod" "$want"
done
await "a healthy cluster" healthy
echo "all pods are up to date"
