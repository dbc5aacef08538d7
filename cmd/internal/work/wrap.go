// SPDX-License-Identifier: Apache-2.0

package work

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// CatchSignals starts delivering the signals that [Command.Wrap] passes on.
func CatchSignals() (signals <-chan os.Signal, stop func()) {
	passed, dropped := make(chan os.Signal, len(passedSignals())), make(chan os.Signal, 1)
	catch := func(into chan os.Signal, list []os.Signal) {
		for _, s := range list {
			if !signal.Ignored(s) { // as under nohup; the command inherits that only if the signal is not caught
				signal.Notify(into, s)
			}
		}
	}
	catch(passed, passedSignals())
	catch(dropped, droppedSignals())
	return passed, func() {
		signal.Stop(passed)
		signal.Stop(dropped)
	}
}

// groupPoll is the interval at which [endGroup] looks for processes. Only a parent is notified of an exit.
const groupPoll = 10 * time.Millisecond

// Wrap runs the command in place of this process: it gets stdin, which may be nil, and its process
// group gets the signals. If ctx ends first, the group gets SIGTERM, and SIGKILL after the grace period.
//
// A signal ends a shell at once, while the program that the shell was waiting for may still be working.
// So if a signal kills the command, Wrap waits up to linger for the rest of its group, and then kills that.
//
// The status is a shell's: 128 plus the signal's number if that killed the command. Wrap returns an
// error only if the command cannot be started. It ignores the fields that concern a message.
func (c *Command) Wrap(ctx context.Context, stdin io.Reader, signals <-chan os.Signal, linger time.Duration) (status int, err error) {
	// The kernel sends the parent-death signal when the thread that started the command exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	grace := cmp.Or(c.Grace, DefaultGrace)
	cmd := exec.CommandContext(ctx, c.Argv[0], c.Argv[1:]...) //nolint:gosec // running what the user names is what it is for
	cmd.Env, cmd.SysProcAttr = c.Env, attributes()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, c.Stdout, c.Stderr
	cmd.Cancel = nil // supervise sends the signals, because the group can outlive the command
	cmd.WaitDelay = grace
	if err := cmd.Start(); err != nil {
		return 0, fmt.Errorf("start %s: %w", c.Argv[0], err)
	}
	defer c.Reaper.watch(cmd.Process.Pid)()

	ended, graceOver := make(chan struct{}), make(chan struct{})
	var supervisor sync.WaitGroup
	supervisor.Go(func() {
		defer close(graceOver)
		supervise(ctx, cmd.Process, signals, grace, ended)
	})
	defer supervisor.Wait()
	defer close(ended)

	_ = cmd.Wait() // ProcessState has the result
	status = cmd.ProcessState.ExitCode()
	s, ok := cmd.ProcessState.Sys().(syscall.WaitStatus)
	signalled := ok && s.Signaled()
	if signalled {
		status = 128 + int(s.Signal())
	}
	if signalled || ctx.Err() != nil {
		endGroup(cmd.Process, linger, graceOver)
	}
	return status, nil
}

// supervise passes signals to the group of leader, and sends it SIGTERM if ctx ends. It returns when ended
// is closed, or the grace period after that SIGTERM is over.
func supervise(ctx context.Context, leader *os.Process, signals <-chan os.Signal, grace time.Duration, ended <-chan struct{}) {
	var overdue <-chan time.Time
	for cancelled := ctx.Done(); ; {
		select {
		case <-ended:
			return
		case <-overdue:
			return
		case <-cancelled:
			cancelled, overdue = nil, time.After(grace)
			_ = signalGroup(leader, syscall.SIGTERM) // the group may just have ended
		case s := <-signals:
			if number, ok := s.(syscall.Signal); ok {
				_ = signalGroup(leader, number) // likewise
			}
		}
	}
}

// endGroup waits for the group of a leader that has ended. It kills the group after linger, or when
// graceOver is closed.
func endGroup(leader *os.Process, linger time.Duration, graceOver <-chan struct{}) {
	limit := time.After(linger)
	for groupExists(leader) {
		select {
		case <-time.After(groupPoll):
			continue
		case <-limit:
		case <-graceOver:
		}
		_ = signalGroup(leader, syscall.SIGKILL) // the group may just have ended
		return
	}
}
