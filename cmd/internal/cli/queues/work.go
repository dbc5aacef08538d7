// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"context"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/cmd/internal/work"
	"margay.dev/wire"
	"margay.dev/wire/control"
)

const (
	// maxWorkers bounds the commands that run at a time.
	maxWorkers = 1024
	// stopSlack is how much longer `work` may take to stop than its commands.
	stopSlack = 5 * time.Second
)

type workFlags struct {
	joinFlags
	concurrency int
	maxInFlight int
	count       uint64
	within      command.Duration
	drain       command.Duration
	postpone    command.Duration
	reply       bool
	errors      work.ErrorStatuses
}

func (a *app) workCommand() *cobra.Command {
	f := workFlags{drain: command.Duration(client.DefaultGracePeriod)}
	cmd := &cobra.Command{
		Use:   "work QUEUE --group GROUP -- COMMAND [ARG]...",
		Short: "Run a command for each message of a queue",
		Long: `Run COMMAND for each message of a group, with the message's value on standard input. The command's
exit status settles the message:

  exit 0         acknowledged; the message is not delivered again
  exit 65        rejected (EX_DATAERR); the message becomes a dead letter immediately
  anything else  failed, including a signal and exit 75 (EX_TEMPFAIL); the message is redelivered
                 after the group's backoff, or becomes a dead letter if no attempts remain

With --postpone, exit 75 instead has the message redelivered after that delay, and no attempt counts.

With --reply, the standard output of a command that exits with 0 is the reply to 'margay call'. More
than 1 MiB rejects the message.

With --reply-error STATUS=TYPE, that exit status instead replies with an error, whose message is the
last line of standard error. Without =TYPE, that line is read as 'TYPE: MESSAGE', like the end of a
Python traceback. The error is final, and makes a dead letter only if the message is no call to this
group.

The recorded reason is the exit status and the last line of the command's standard error.

The command's environment includes MARGAY_QUEUE, MARGAY_GROUP, MARGAY_ID (SHARD/OFFSET),
MARGAY_SHARD, MARGAY_OFFSET, MARGAY_ATTEMPT (from 1), MARGAY_APPEND_TIME, MARGAY_DEDUP_ID (the same
on every delivery, for deduplicating what the command publishes; unlike MARGAY_ID, it does not repeat
after a restore), MARGAY_KEY if there is a key, MARGAY_HEADERS (JSON, as in 'margay consume') and
MARGAY_HEADER_NAME for each header. Binary values are base64-encoded and marked by a variable with
the suffix _ENCODING. A header with the name of such a marker is only in MARGAY_HEADERS.

The worker extends its claim on the message until the command exits or reaches --run-timeout. If the
claim is lost, for example in a long network outage, the command and its descendants are terminated,
because another worker may have the message. A command that the worker has terminated never
acknowledges its message, even if it exits with 0. If the broker restarts, the worker reconnects and
reports it on standard error.

On an interrupt, the worker stops taking messages and waits up to --drain for running commands. It
then terminates them and releases their messages. A second signal exits immediately. If the worker
dies, its running commands are killed with their descendants. Ctrl-Z stops them with the worker.
They have no terminal, so a prompt for a password fails. A script without #! runs in /bin/sh.

In a systemd unit, set KillMode=mixed, so that running commands can finish. By default systemd sends
SIGTERM to every process. Their messages are then released, whatever their exit status.

The command inherits standard output and standard error. With --output json, standard output has one
result object per message instead, and the command's output goes to standard error. If output is lost
because a pipe's reader has closed it, the worker starts no further command, waits for the running
ones, and exits with 141. A command that fails on the closed pipe uses an attempt.

` + joinHelp,
		Example: `  margay work emails --group mailers -- ./send-mail
  margay work emails --group mailers --concurrency 8 --run-timeout 1m -- sh -c 'curl -fsS -d @- https://example.com/hook'
  margay work sums --group adders --reply --reply-error 3=bad_expression -- ./calculate`,
		Args: func(cmd *cobra.Command, args []string) error {
			if at := cmd.ArgsLenAtDash(); len(args) < 2 || (at >= 0 && at != 1) {
				return exit.Misuse("want QUEUE, then -- and the command to run: margay work QUEUE --group GROUP -- COMMAND")
			}
			return nil
		},
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteLogs(control.PresetQueue),
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.count == 0 && cmd.Flags().Changed("count") {
				return exit.Misuse("--count 0: want at least one message")
			}
			if f.concurrency < 1 || f.concurrency > maxWorkers {
				return exit.Misuse("--concurrency %d: want 1 to %d", f.concurrency, maxWorkers)
			}
			if cmd.Flags().Changed("max-in-flight") && (f.maxInFlight < f.concurrency || f.maxInFlight > wire.MaxInFlight) {
				return exit.Misuse("--max-in-flight %d: want %d (--concurrency) to %d", f.maxInFlight, f.concurrency, wire.MaxInFlight)
			}
			if f.postpone == 0 && cmd.Flags().Changed("postpone") {
				return exit.Misuse("--postpone 0: want a delay, or the command would run again at once")
			}
			if len(f.errors) > 0 && !f.reply {
				return exit.Misuse("--reply-error requires --reply")
			}
			if _, taken := f.errors[work.PostponeStatus]; taken && f.postpone > 0 {
				return exit.Misuse("--reply-error %d: --postpone uses that exit status", work.PostponeStatus)
			}
			if err := a.checkJoin(cmd.Flags(), &f.joinFlags); err != nil {
				return err
			}
			return a.work(cmd.Context(), args[0], args[1:], &f)
		},
	}
	flags := cmd.Flags()
	flags.SetInterspersed(true)
	f.define(cmd, "worker")
	flags.IntVar(&f.concurrency, "concurrency", 1, "run this many commands at a time")
	flags.IntVar(&f.maxInFlight, "max-in-flight", 0, "messages to hold, running or prefetched (default: --concurrency)")
	flags.Uint64Var(&f.count, "count", 0, "stop after this many messages")
	flags.Var(&f.within, "run-timeout", "terminate a command that runs longer than this, and count the attempt as failed")
	flags.Var(&f.drain, "drain", "time allowed for running commands to finish after an interrupt")
	flags.Var(&f.postpone, "postpone", "if the command exits with 75, redeliver its message after this delay without counting an attempt")
	flags.BoolVar(&f.reply, "reply", false, "reply to the caller with the command's standard output instead of printing it")
	flags.Var(&f.errors, "reply-error", "with --reply: reply with an error if the command exits with this status; may be repeated")
	return cmd
}

func (a *app) work(ctx context.Context, queue string, argv []string, f *workFlags) error {
	c := &work.Command{Argv: argv, Within: time.Duration(f.within), Postpones: f.postpone > 0, Stdout: shared(a.Streams.Out), Stderr: shared(a.Streams.Err)}
	c.Keeper, c.Stopping = a.Process.Keeper, ctx.Done()
	defer c.Close()
	c.Env = work.Without(a.Process.Environment())
	if a.Format() == output.JSON {
		c.Stdout = c.Stderr
	}
	if f.reply {
		c.Capture, c.Errors = client.MaxReply, f.errors
	}
	if err := c.Check(); err != nil {
		return exit.Misuse("no message was consumed: %w", err)
	}
	a.Conn.SkipUnavailable(queue)
	q, err := a.openQueue(ctx, queue)
	if err != nil {
		return err
	}
	defer q.c.Close()
	// SIGPIPE would kill the running commands, and cost their messages an attempt.
	if survive := a.Process.SurviveClosedPipes; survive != nil {
		survive()
	}
	g, err := a.join(ctx, q, &f.joinFlags, client.Concurrency(f.concurrency), client.MaxInFlight(ahead(f)))
	if err != nil {
		return err
	}
	defer g.Close()
	w := &worker{a: a, q: q, g: g, f: f, command: c}
	return w.run(ctx)
}

// ahead returns how many messages a worker may hold. By default it prefetches none, because a
// prefetched message can wait behind a long job while another worker is idle.
func ahead(f *workFlags) int {
	n := max(f.maxInFlight, f.concurrency)
	if f.count > 0 && f.count < uint64(n) {
		n = int(f.count)
	}
	return n
}

// thisProcess returns the default consumer name. Listings group consumers by name.
func thisProcess() string {
	host, err := os.Hostname()
	if err != nil {
		host = "host"
	}
	pid := "/" + strconv.Itoa(os.Getpid())
	host = strings.ToValidUTF8(host, "")
	return strings.ToValidUTF8(host[:min(len(host), wire.MaxName-len(pid))], "") + pid
}

// shared makes w safe for several commands to write to at once. A file already is.
func shared(w io.Writer) io.Writer {
	if _, ok := w.(*os.File); ok {
		return w
	}
	return work.Shared(w)
}
