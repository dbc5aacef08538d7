// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package process

import "syscall"

// attributes cannot tie the child to its parent outside Linux, so the test's cleanup kills it.
func attributes() *syscall.SysProcAttr { return nil }
