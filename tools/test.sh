#!/usr/bin/env bash
# test.sh ARG... runs `go test` as the tasks do. If MARGAY_TEST_EVENTS names a directory, it keeps the
# output of `go test -json` there, for tools/testlog.
set -euo pipefail
tools=$(cd "$(dirname "$0")" && pwd)
testlog=$(CGO_ENABLED=0 GOWORK=off go -C "$tools" tool -n testlog)

events=/dev/null
if [ -n "${MARGAY_TEST_EVENTS:-}" ]; then
  events=$(mktemp "$MARGAY_TEST_EVENTS/XXXXXX")
fi
verbose=false
for arg in "$@"; do
  case $arg in -v | -bench | -bench=* | -list | -list=*) verbose=true ;; esac
done

# A test that reads this variable depends on more than Go can see, and so is never cached.
export MARGAY_TEST_RUN=$$.$RANDOM.$RANDOM
# In GOFLAGS, this also lets the programs that tests build link without DWARF.
export GOFLAGS="${GOFLAGS:-} -ldflags=-w"
# The compiler is faster without collections, but that setting must not reach the tests. -exec could
# remove it, but disables the test cache. The linter runs vet.
go test -json -toolexec 'env GOGC=off GOMEMLIMIT=1GiB' -vet=off -short -timeout 25m "$@" |
  tee "$events" | "$testlog" print -v=$verbose
