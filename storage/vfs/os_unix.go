// SPDX-License-Identifier: Apache-2.0

//go:build linux || darwin

package vfs

import "syscall"

func tryLock(fd int) error { return syscall.Flock(fd, syscall.LOCK_EX|syscall.LOCK_NB) }

func pwrite(fd int, p []byte, off int64) (int, error) { return syscall.Pwrite(fd, p, off) }
