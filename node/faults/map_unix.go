// SPDX-License-Identifier: Apache-2.0

//go:build unix

package faults

import (
	"os"
	"syscall"
)

func mapTable(f *os.File) (Table, error) {
	return syscall.Mmap(int(f.Fd()), 0, tableSize, syscall.PROT_READ, syscall.MAP_SHARED)
}
