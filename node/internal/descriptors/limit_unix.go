// SPDX-License-Identifier: Apache-2.0

//go:build unix

package descriptors

import "syscall"

// ProcessLimit returns how many files this process may have open, or 0 if that is unknown.
func ProcessLimit() int {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return 0
	}
	return int(min(l.Cur, 1<<30))
}
