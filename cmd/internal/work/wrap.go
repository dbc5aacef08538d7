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

// Wrap runs the command in place of this process: it gets stdin, which may be nil, and its process
// group gets the signals. If ctx ends first, the group gets SIGTERM, and SIGKILL after the grace period.
// The status is a shell's: 128 plus the signal's number if that killed the command. Wrap returns an
// error only if the command cannot be started. It ignores the fields that concern a message.
func (c *Command) Wrap(ctx context.Context, stdin io.Reader, signals <-chan os.Signal) (status int, err error) {
	// The kernel sends the parent-death signal when the thread that started the command exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd := exec.CommandContext(ctx, c.Argv[0], c.Argv[1:]...) //nolint:gosec // running what the user names is what it is for
	cmd.Env, cmd.SysProcAttr = c.Env, attributes()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, c.Stdout, c.Stderr
	cmd.Cancel = func() error { return signalGroup(cmd.Process, syscall.SIGTERM) }
	cmd.WaitDelay = cmp.Or(c.Grace, DefaultGrace)
	if err := cmd.Start(); err != nil {
		return 0, fmt.Errorf("start %s: %w", c.Argv[0], err)
	}
	defer c.Reaper.watch(cmd.Process.Pid)()

	ended := make(chan struct{})
	var passing sync.WaitGroup
	passing.Go(func() { passOn(signals, cmd.Process, ended) })
	_ = cmd.Wait() // ProcessState has the result
	close(ended)
	passing.Wait()
	if ctx.Err() != nil {
		_ = signalGroup(cmd.Process, syscall.SIGKILL) // any remaining children
	}
	if s, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); ok && s.Signaled() {
		return 128 + int(s.Signal()), nil
	}
	return cmd.ProcessState.ExitCode(), nil
}

func passOn(signals <-chan os.Signal, to *os.Process, ended <-chan struct{}) {
	for {
		select {
		case <-ended:
			return
		case s := <-signals:
			if number, ok := s.(syscall.Signal); ok {
				_ = signalGroup(to, number) // the command may just have ended
			}
		}
	}
}
