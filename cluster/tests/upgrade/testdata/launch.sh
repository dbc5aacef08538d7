#!/bin/bash
# Stands in for margay in a cluster whose processes run different releases. A test links to this file,
# and writes each process's command next to the link. The third argument is the process's name.
# shellcheck disable=SC1090
. "$0.$3"
