#!/usr/bin/env bash
# Runs both clients as the program of a chaos run, and fails if either does; see `./task chaos-sdk`.
# The argument is the Python interpreter.
cd "$(dirname "$0")" || exit 1
"${1:-python3}" python/tools/chaos.py &
python=$!
(cd typescript && exec node --import tsx tools/chaos.ts) &
node=$!

# Stop both at the end of the run, or as soon as one has failed.
running() { kill -0 "$1" 2>/dev/null; }
trap 'ended=1' TERM
while [ -z "${ended-}" ] && running $python && running $node; do sleep 0.2; done
trap '' TERM
kill $python $node 2>/dev/null

status=0
wait $python || status=1
wait $node || status=1
exit $status
