// SPDX-License-Identifier: Apache-2.0

//go:build unix

package work

import (
	"os"
	"os/signal"
	"syscall"
	"time"

	"margay.dev/internal/keeper"
)

// passedSignals returns the signals that [CatchSignals] delivers.
func passedSignals() []os.Signal {
	return []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2}
}

// RepeatInterrupt ends this process with SIGINT, if it has a terminal and status is that of an interrupted
// command. A shell shows the same status for both, but bash leaves a script or a loop only after the signal.
func RepeatInterrupt(status int) {
	isInit := os.Getpid() == 1 // a container's first process cannot die of its own signal
	if status != InterruptStatus || isInit || !keeper.HasTerminal() {
		return
	}
	signal.Reset(syscall.SIGINT)
	_ = syscall.Kill(os.Getpid(), syscall.SIGINT) // a process may always signal itself
	time.Sleep(time.Second)                       // another thread may handle it
}
