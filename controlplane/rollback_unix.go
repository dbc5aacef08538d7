// SPDX-License-Identifier: Apache-2.0

//go:build unix

package controlplane

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// fileMark returns a file's inode number and change time, or "" if they are unavailable.
func fileMark(path string) string {
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil {
		return ""
	}
	return fmt.Sprintf("%d/%d", st.Ino, st.Ctim.Nano())
}
