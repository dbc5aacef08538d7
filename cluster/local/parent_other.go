// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package local

import "syscall"

func dieWithParent() *syscall.SysProcAttr { return nil }
