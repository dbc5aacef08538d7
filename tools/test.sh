#!/usr/bin/env bash
# test.sh ARG... runs `go test` as the tasks do. If MARGAY_TEST_EVENTS names a directory, it keeps the
# output of `go test -json` there, for tools/testlog.
set -euo pipefail
tools=$(cd "$(dirname "$0")" && pwd)
gotestsum=$("$tools/path.sh" . gotestsum)

events=
if [ -n "${MARGAY_TEST_EVENTS:-}" ]; then
  events=$(mktemp "$MARGAY_TEST_EVENTS/XXXXXX")
fi
format=standard-quiet
hidden=skipped
for arg in "$@"; do
  case $arg in
  -v | -list | -list=*) format=standard-verbose ;;
  -bench | -bench=*) format=standard-verbose hidden=skipped,failed ;; # gotestsum lists every benchmark as failed
  esac
done

# A test that reads this variable depends on more than Go can see, and so is never cached.
export MARGAY_TEST_RUN=$$.$RANDOM.$RANDOM
# In GOFLAGS, this also lets the programs that tests build link without DWARF.
export GOFLAGS="${GOFLAGS:-} -ldflags=-w"
# The compiler is faster without collections, but that setting must not reach the tests. -exec could
# remove it, but disables the test cache. The linter runs vet.
exec "$gotestsum" --format $format --hide-summary $hidden --jsonfile "$events" --raw-command -- \
  go test -json -toolexec 'env GOGC=off GOMEMLIMIT=1GiB' -vet=off -short -timeout 25m "$@"
