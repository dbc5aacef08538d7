// SPDX-License-Identifier: Apache-2.0

package caches

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/work"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// The default and the minimum of [client.LockTTL].
const defaultLockTTL, minLockTTL = 15 * time.Second, 2 * time.Second

type lockFlags struct {
	ttl    command.Duration
	noWait bool
}

func (a *app) lockCommand() *cobra.Command {
	f := lockFlags{ttl: command.Duration(defaultLockTTL)}
	cmd := &cobra.Command{
		Use:   "lock CACHE KEY -- COMMAND [ARG]...",
		Short: "Run a command while holding a key as a lock",
		Long: `Wait until KEY is free, take it, and run COMMAND. The key is renewed while the command runs, and
released when it ends. 'margay get CACHE KEY' shows the holder as HOST/PID.

Only the fence makes an effect safe, because a process that was paused resumes after another has taken
the lock. The command gets its fence in MARGAY_FENCE, which sorts as text after that of each earlier
holder. The store that the command writes to should reject a lower one than it has seen.

The exit status is the command's, or 128 plus the signal that killed it, except:

  1  the lock was lost: the command and its descendants got SIGTERM, and SIGKILL a tenth of --ttl later
  4  with --no-wait: the key is held, and the command did not run

Other failures have their usual codes. --timeout limits the connecting, and with --no-wait also the
attempt. Without --no-wait, the wait has no limit and lasts through outages. Ctrl-C during the wait
ends margay by SIGINT, which a shell reports as 130.

SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGUSR1 and SIGUSR2 are passed on, and the lock is held until the
command has ended. If a signal kills the command, the lock is held for its descendants, which get
SIGTERM after --ttl, and then SIGKILL. If margay is killed, they all get SIGTERM, and SIGKILL 250ms
later. Another user's process, such as the job of sudo, gets only what its parent forwards.

In a systemd unit, set KillMode=mixed. By default systemd signals every process, so the command gets
SIGTERM twice.

As under flock, the command has margay's input, output and terminal, and a script without #! runs in
/bin/sh. Ctrl-Z stops the command and the renewals, so the lock may be lost.

The cache must be on disk, with --fsync always and --ack quorum, which are the defaults.`,
		Example: `  margay lock locks backup --no-wait -- ./backup
  margay lock locks scheduler --ttl 30s -- python3 scheduler.py`,
		Args: func(cmd *cobra.Command, args []string) error {
			if at := cmd.ArgsLenAtDash(); len(args) < 3 || at != 2 {
				return exit.Misuse("want CACHE and KEY, then -- and the command to run: margay lock CACHE KEY -- COMMAND")
			}
			return nil
		},
		Annotations:       command.Writes(),
		ValidArgsFunction: a.completeKeys,
		RunE: func(cmd *cobra.Command, args []string) error {
			if ttl := time.Duration(f.ttl); ttl < minLockTTL || ttl > batch.MaxSchedule {
				return exit.Misuse("--ttl %v: want %v to %v", ttl, minLockTTL, batch.MaxSchedule)
			}
			if args[1] == "" {
				return exit.Misuse("the key is empty")
			}
			return a.lockInterruptibly(cmd.Context(), args[0], args[1], args[2:], &f)
		},
	}
	cmd.Flags().Var(&f.ttl, "ttl", "how long a crashed holder keeps the lock: at least 2s")
	cmd.Flags().BoolVar(&f.noWait, "no-wait", false, "exit with 4 if the key is held, instead of waiting")
	return cmd
}

// lockInterruptibly is like lock, but after Ctrl-C it ends this process by SIGINT, as flock would end.
func (a *app) lockInterruptibly(ctx context.Context, cache, key string, argv []string, f *lockFlags) error {
	if a.Process.Signals == nil { // the process is not margay's own
		_, err := a.lock(ctx, cache, key, argv, f)
		return err
	}
	interrupted := work.WatchInterrupt(ctx)
	ran, err := a.lock(ctx, cache, key, argv, f)
	// Only now, when the lock is released. A command that has run decides for itself what an interrupt means.
	if interrupted() && !ran {
		work.RepeatInterrupt(work.InterruptStatus)
	}
	if status, failed := errors.AsType[exit.StatusError](err); failed {
		work.RepeatInterrupt(int(status))
	}
	return err
}

// lock runs the command under the lock. ran is false if it ends before that.
func (a *app) lock(ctx context.Context, cache, key string, argv []string, f *lockFlags) (ran bool, err error) {
	// A tenth of the TTL is the client's margin, so SIGKILL still precedes the key's expiry.
	c := &work.Command{Argv: argv, Grace: time.Duration(f.ttl) / 10, Stdout: a.Streams.Out, Stderr: a.Streams.Err}
	c.Keeper = a.Process.Keeper
	c.Env = a.Process.Environment()
	if err = c.Check(); err != nil {
		return false, exit.Misuse("the lock was not taken: %w", err)
	}
	k, err := a.openCache(ctx, cache, a.Conn.WarnAboutSpace())
	if err != nil {
		return false, err
	}
	defer k.c.Close()

	options := []client.LockOption{client.LockTTL(time.Duration(f.ttl))}
	waiting := ctx
	if f.noWait {
		options = append(options, client.NoWait())
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, a.Global.Timeout)
		defer cancel()
	}
	// An interrupt or the timeout ends only the wait. Once the command runs, only a loss ends its context.
	locking, abandon := context.WithCancel(context.WithoutCancel(ctx))
	defer abandon()
	stopWaiting := context.AfterFunc(waiting, abandon)
	defer stopWaiting()
	err = k.WithLock(locking, key, func(held context.Context, fence client.LockFence) error {
		signals, stop := a.catchSignals() // first, so that an interrupt either ends the wait or is passed on
		defer stop()
		if !stopWaiting() {
			return waiting.Err()
		}
		ran = true
		c.Env = append(c.Env, "MARGAY_FENCE="+fence.String())
		return a.wrap(held, c, signals, time.Duration(f.ttl))
	}, options...)
	if ran {
		return true, afterCommand(err)
	}
	return false, k.notLocked(waiting, err, key)
}

func (a *app) catchSignals() (signals <-chan os.Signal, stop func()) {
	if a.Process.Signals == nil {
		return nil, func() {}
	}
	return a.Process.Signals()
}

// wrap runs the command, and returns an [exit.StatusError] if it fails.
func (a *app) wrap(ctx context.Context, c *work.Command, signals <-chan os.Signal, linger time.Duration) error {
	status, err := c.Wrap(ctx, a.Streams.In, signals, linger)
	switch {
	case err != nil:
		return &exit.Error{Err: err, Code: exit.Usage, Data: commandNotRun}
	case status != 0:
		return exit.StatusError(status)
	}
	return nil
}

const commandNotRun = "the command did not run"

// afterCommand returns the result of a lock that was taken. A loss outranks the command's status.
func afterCommand(err error) error {
	if !errors.Is(err, client.ErrNoLongerOwner) {
		return err
	}
	return &exit.Error{
		Err: client.AsError(err), Code: exit.Unknown,
		Data: "the command may have done any part of its work, also while another holder ran",
		Do:   "check its effects; if failovers or pauses cost the lock, raise --ttl",
	}
}

// notLocked returns the error for a lock that was not taken.
func (k *keyed) notLocked(waiting context.Context, err error, key string) error {
	f := connect.AboutPreset(control.PresetCache, err, k.name)
	f.Data = commandNotRun
	switch {
	case errors.Is(err, client.ErrConflict):
		f.Err, f.Do = err, fmt.Sprintf("`margay get %s %s` shows the holder; without --no-wait, margay waits for it", k.name, human.Pasted(key))
	case errors.Is(waiting.Err(), context.DeadlineExceeded):
		f.Err = code.New(code.Timeout, "lock %q of %s: no response in time", key, k.name).WithClass(code.ClassRefused)
	case waiting.Err() != nil:
		f.Err = code.New(code.Cancelled, "lock %q of %s: interrupted", key, k.name).WithClass(code.ClassRefused)
	}
	return f
}
