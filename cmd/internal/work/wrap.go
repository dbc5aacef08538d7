// SPDX-License-Identifier: Apache-2.0

package work

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"margay.dev/internal/keeper"
)

// InterruptStatus is a shell's status for a command that SIGINT has killed.
const InterruptStatus = 128 + int(syscall.SIGINT)

// CatchSignals starts delivering the signals that [Command.Wrap] passes on.
func CatchSignals() (signals <-chan os.Signal, stop func()) {
	passed := make(chan os.Signal, len(passedSignals()))
	for _, s := range passedSignals() {
		if !signal.Ignored(s) { // as under nohup; the command inherits that only if the signal is not caught
			signal.Notify(passed, s)
		}
	}
	return passed, func() { signal.Stop(passed) }
}

// WatchInterrupt returns a function that ends the watch, and reports whether SIGINT has arrived. The watch also
// ends with ctx, so that a second signal has its default effect.
func WatchInterrupt(ctx context.Context) (interrupted func() bool) {
	received := make(chan os.Signal, 1)
	signal.Notify(received, os.Interrupt)
	cancel := context.AfterFunc(ctx, func() { signal.Stop(received) })
	return func() bool {
		cancel()
		signal.Stop(received) // it waits for a delivery that has begun
		return len(received) > 0
	}
}

// Wrap runs the command in place of this process: it gets stdin and the terminal, and its process group
// gets the signals. If ctx ends first, all its processes get SIGTERM, and SIGKILL after the grace period.
//
// A signal ends a shell at once, while the program that the shell was waiting for may still be working.
// So if a signal kills the command, Wrap waits up to linger for its other processes, and then ends them.
//
// The status is a shell's: 128 plus the signal's number if that killed the command. Wrap returns an
// error only if the command cannot be started. It ignores the fields that concern a message.
func (c *Command) Wrap(ctx context.Context, stdin io.Reader, signals <-chan os.Signal, linger time.Duration) (status int, err error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	p, err := keeper.Start(keeper.Command{
		Keeper: c.Keeper, Argv: c.Argv, Env: c.Env, Stdin: stdin, Stdout: c.Stdout, Stderr: c.Stderr,
		WaitDelay: c.grace(), SharesTerminal: true,
	})
	if err != nil {
		return 0, err
	}
	passSignals(ctx, p, signals, p.Exited())
	if ctx.Err() == nil && p.Status().Signaled() {
		p.TerminateOrphans()
		lingering, cancel := context.WithTimeout(ctx, linger)
		defer cancel()
		passSignals(lingering, p, signals, p.Gone())
	}
	if ctx.Err() != nil || p.Status().Signaled() {
		c.terminate(ctx, p, signals)
	} else {
		p.Release()
	}
	return p.Status().Code(), nil
}

// passSignals passes signals on until ctx ends or ended is closed.
func passSignals(ctx context.Context, p *keeper.Process, signals <-chan os.Signal, ended <-chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-ended:
			return
		case s := <-signals:
			if number, ok := s.(syscall.Signal); ok {
				p.Pass(number)
			}
		}
	}
}

// terminate ends all processes of a command, even if ctx has ended. Meanwhile it passes on signals, which may be nil.
func (c *Command) terminate(ctx context.Context, p *keeper.Process, signals <-chan os.Signal) {
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.grace())
	defer cancel()
	p.Terminate()
	passSignals(grace, p, signals, p.Gone())
	p.Kill()
}
