# SPDX-License-Identifier: Apache-2.0
"""Derives the mtime of each file and directory of a fresh checkout from its git object id.

Go's test cache identifies the files that a test reads by size and mtime. With the times of the
checkout, such a test would always run again. With one fixed time, a change that keeps a file's size
would go unnoticed. Do not run this in a tree with uncommitted changes.
"""

import os
import subprocess

SECOND = 10**9
# The times are between 2001 and 2018. Zip needs one after 1980, and Go one in the past.
EARLIEST = 10**9 * SECOND
SPAN = 5 * 10**8 * SECOND


def git(*args):
    return subprocess.check_output(["git", *args])


objects = {b".": git("rev-parse", "HEAD^{tree}")}
for entry in git("ls-tree", "-r", "-t", "-z", "HEAD").split(b"\0")[:-1]:
    fields, path = entry.split(b"\t", 1)
    objects[path] = fields.split()[2]

for path, object_id in objects.items():
    time = EARLIEST + int(object_id, 16) % SPAN
    os.utime(path, ns=(time, time), follow_symlinks=False)

git("update-index", "--refresh")  # the index holds the times of the checkout
