// SPDX-License-Identifier: Apache-2.0

package load

import "golang.org/x/sys/unix"

// Volatile reports whether dir is stored in memory, where a flush is free and persists nothing.
func Volatile(dir string) bool {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil {
		return false
	}
	magic := uint32(fs.Type) // signed on 32-bit systems
	return magic == unix.TMPFS_MAGIC || magic == unix.RAMFS_MAGIC
}
