// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package supervisor

import "syscall"

func detached() *syscall.SysProcAttr { return nil }
