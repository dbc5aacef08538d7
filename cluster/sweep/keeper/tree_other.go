// SPDX-License-Identifier: Apache-2.0

//go:build unix && !linux

package keeper

import (
	"syscall"
	"time"
)

func commandAttributes() *syscall.SysProcAttr { return ownGroup() }

func adoptOrphans() error { return nil }

// awaitGroup waits until the leader's process group is empty.
func awaitGroup(leader int) {
	for syscall.Kill(-leader, 0) == nil {
		time.Sleep(killInterval)
	}
}

func terminateAll(leader int) { signalAll(leader, syscall.SIGTERM) }

func signalAll(leader int, signal syscall.Signal) {
	_ = syscall.Kill(-leader, signal) // fails only if the group has just ended
}
