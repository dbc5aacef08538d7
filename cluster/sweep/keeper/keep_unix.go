// SPDX-License-Identifier: Apache-2.0

//go:build unix

package keeper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
)

// killInterval is the time between two rounds of kills. A process may fork while a round runs.
const killInterval = 5 * time.Millisecond

func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// Keep is the keeper's process. It runs argv with the environment env, and returns once that and its
// descendants have ended. It kills them if requests or ctx ends.
func Keep(ctx context.Context, argv, env []string, requests io.Reader) error {
	syscall.CloseOnExec(reportDescriptor)
	reports := os.NewFile(reportDescriptor, "reports")
	runtime.LockOSThread() // the parent-death signal is tied to the starting thread
	defer runtime.UnlockOSThread()
	cmd := exec.Command(argv[0], argv[1:]...) //nolint:noctx // it is signalled with its descendants
	cmd.Env, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = env, os.Stdout, os.Stderr, commandAttributes()
	if err := errors.Join(adoptOrphans(), cmd.Start()); err != nil {
		return err
	}
	leader := cmd.Process.Pid
	ctx, abandon := context.WithCancel(ctx)
	defer abandon()
	// Neither goroutine can be interrupted, and both end with the process.
	go func() {
		defer abandon()
		obey(requests, reports, leader)
	}()
	go func() {
		for <-ctx.Done(); ; time.Sleep(killInterval) {
			signalAll(leader, syscall.SIGKILL)
		}
	}()
	reap(leader, reports)
	awaitGroup(leader)
	return nil
}

// obey serves requests until their pipe closes.
func obey(requests io.Reader, reports io.Writer, leader int) {
	signals := map[byte]syscall.Signal{requestStop: syscall.SIGSTOP, requestContinue: syscall.SIGCONT}
	for what := make([]byte, 1); ; {
		if _, err := io.ReadFull(requests, what); err != nil {
			return
		}
		if what[0] == requestTerminate {
			terminateAll(leader)
		} else {
			signalAll(leader, signals[what[0]])
		}
		_, _ = fmt.Fprintln(reports, signalled) // if the caller has gone, the next read fails
	}
}

// reap waits for all children, and reports the exit of the leader.
func reap(leader int, reports io.Writer) {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		if errors.Is(err, syscall.ECHILD) {
			return
		}
		if pid != leader {
			continue
		}
		code := status.ExitStatus()
		if status.Signaled() {
			code = 128 + int(status.Signal())
		}
		_, _ = fmt.Fprintln(reports, code) // the caller may have gone
	}
}
