// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"

	"golang.org/x/sys/unix"
)

// settle flushes the file system of a directory, so that one cell's dirty pages are not written
// during the next.
func settle(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }() // opened only to identify the file system
	return unix.Syncfs(int(d.Fd()))
}
