#!/bin/sh
# path.sh MODULE TOOL builds the tool that tools/MODULE/go.mod pins, and prints its path.
# The flags match Taskfile.yml, so that the standard library is compiled once.
cd "$(dirname "$0")/$1" || exit 1
GOWORK=off CGO_ENABLED=0 GOGC=400 exec go tool -n "$2"
