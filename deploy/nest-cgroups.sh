#!/bin/sh
# Lets a privileged container run containers of its own under cgroup v2. Elsewhere it does nothing.
#
# A cgroup that holds processes cannot pass its controllers on to its children. Only the machine's
# root cgroup is exempt, and a container's root is not that one. So this script moves the container's
# processes to a child cgroup, and then enables the controllers.
set -eu
cd /sys/fs/cgroup 2>/dev/null || exit 0

# Neither cgroup v1 nor the machine's root has this file. It is read-only without privileges.
[ -w cgroup.type ] || exit 0
# If the root is empty, an earlier run or the container's own init has prepared it.
[ -n "$(cat cgroup.procs)" ] || exit 0

mkdir -p init
controllers=$(sed 's/[^ ][^ ]*/+&/g' cgroup.controllers)
for _ in 1 2 3 4 5; do # a process may start another one before it is moved
  processes=$(cat cgroup.procs)
  for pid in $processes; do
    echo "$pid" 2>/dev/null >init/cgroup.procs || true # it may have exited
  done
  if echo "$controllers" >cgroup.subtree_control; then exit 0; fi
done
echo "enable the cgroup controllers for nested containers: failed to write $PWD/cgroup.subtree_control" >&2
exit 1
