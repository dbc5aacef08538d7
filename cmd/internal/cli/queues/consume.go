// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/cmd/internal/work"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// acksInFlight bounds the pending settlements of `consume`.
const acksInFlight = 256

type consumeFlags struct {
	joinFlags
	count      int
	wait       command.Duration
	ack        bool
	nack       bool
	after      command.Duration
	reject     string
	reply      string
	replyError string
	postpone   command.Duration
}

func (a *app) consumeCommand() *cobra.Command {
	var f consumeFlags
	cmd := &cobra.Command{
		Use:   "consume QUEUE --group GROUP",
		Short: "Consume messages from a queue and print them",
		Long: `Receive messages as a member of a consumer group and print them.

By default, --count messages are printed and then released without counting an attempt. After the
first message, the command waits at most half of the group's ack wait for the rest.

With --ack, each message is acknowledged once it is printed. The command runs until it is
interrupted, reaches --count, or receives nothing for --wait. --nack counts a failed attempt
instead: the message is redelivered after --after or the group's backoff. --reject turns messages
into dead letters. --postpone has them redelivered after a delay without counting an attempt. --reply
and --reply-error end calls. A message that is no call to this group is acknowledged by the first, and
becomes a dead letter by the second.

` + joinHelp + `

To run a command for each message, use 'margay work'. To view messages without consuming them, use
'margay queue peek'.

Text output shows SHARD/OFFSET, the key, the value and, for a redelivery, the attempt. Raw output is
the value and a newline. JSON output is one object per message. If the broker restarts, the command
reconnects and reports it on standard error. If standard output is a pipe that its reader has closed,
the command releases its unsettled messages and exits with 0.`,
		Example: `  margay consume emails --group mailers --count 10
  margay consume emails --group mailers --ack --wait 2s --output raw
  margay consume shop --group tap --delete-after 1m --from latest --pattern 'orders/eu/#' --ack`,
		Args:              cobra.ExactArgs(1),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteLogs(control.PresetQueue),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := a.checkJoin(cmd.Flags(), &f.joinFlags); err != nil {
				return err
			}
			if err := f.check(cmd.Flags().Changed); err != nil {
				return err
			}
			return a.consume(cmd.Context(), args[0], &f, f.settlement(cmd.Flags().Changed))
		},
	}
	flags := cmd.Flags()
	f.define(cmd, "consumer")
	flags.IntVar(&f.count, "count", 0, "stop after this many messages")
	flags.Var(&f.wait, "wait", "stop if no message arrives for this long")
	flags.BoolVar(&f.ack, "ack", false, "acknowledge each printed message")
	flags.BoolVar(&f.nack, "nack", false, "report a failed attempt for each printed message")
	flags.Var(&f.after, "after", "with --nack: delay before redelivery (default: the group's backoff)")
	flags.StringVar(&f.reject, "reject", "", "turn each printed message into a dead letter with this reason")
	flags.Var(&f.postpone, "postpone", "have each printed message redelivered after this delay, without counting an attempt")
	flags.StringVar(&f.reply, "reply", "", "acknowledge each printed message, and reply to its caller with this value")
	flags.StringVar(&f.replyError, "reply-error", "", "reply to the caller of each printed message with this error, as 'TYPE: MESSAGE'")
	return cmd
}

func (f *consumeFlags) check(given func(flag string) bool) error {
	ends := 0
	for _, flag := range []bool{f.ack, f.nack, given("reject"), given("postpone"), given("reply"), given("reply-error")} {
		if flag {
			ends++
		}
	}
	switch {
	case ends > 1:
		return exit.Misuse("use only one of --ack, --nack, --reject, --postpone, --reply and --reply-error")
	case given("count") && f.count < 1:
		return exit.Misuse("--count %d: want at least one message", f.count)
	case given("after") && !f.nack:
		return exit.Misuse("--after requires --nack")
	case given("reject") && strings.TrimSpace(f.reject) == "":
		return exit.Misuse("--reject requires a reason")
	case given("reply-error") && strings.TrimSpace(f.replyError) == "":
		return exit.Misuse("--reply-error requires an error, as 'TYPE: MESSAGE'")
	case ends == 0 && !given("count"):
		return exit.Misuse("use --ack to acknowledge messages, or --count to print that many and release them")
	case ends == 0 && f.count > wire.MaxInFlight:
		return exit.Misuse("--count %d: without --ack, at most %d messages can be held at a time", f.count, wire.MaxInFlight)
	}
	return nil
}

func checkGroupName(group string) error {
	if group == "" {
		return exit.Misuse("--group is required; the consumers of a group share its messages")
	}
	if !wire.ValidName(group) {
		return exit.Misuse("group %.100q: want %s", group, wire.NameRule)
	}
	return nil
}

// settleFunc settles a message that `consume` has printed.
type settleFunc func(*client.Message) *client.Settlement

// settlement returns how the flags settle each message, or nil if messages are to be released.
func (f *consumeFlags) settlement(given func(flag string) bool) settleFunc {
	switch {
	case f.ack:
		return (*client.Message).AckAsync
	case f.nack:
		return func(m *client.Message) *client.Settlement {
			return m.NackAsync(time.Duration(f.after), "nacked with margay consume")
		}
	case given("postpone"):
		return func(m *client.Message) *client.Settlement { return m.PostponeAsync(time.Duration(f.postpone)) }
	case given("reject"):
		return func(m *client.Message) *client.Settlement { return m.RejectAsync(f.reject) }
	case given("reply"):
		return func(m *client.Message) *client.Settlement { return m.ReplyAsync([]byte(f.reply)) }
	case given("reply-error"):
		return func(m *client.Message) *client.Settlement { return m.ReplyErrorAsync(work.SplitError(f.replyError)) }
	}
	return nil
}

func (a *app) consume(ctx context.Context, queue string, f *consumeFlags, settle settleFunc) error {
	a.Conn.SkipUnavailable(queue)
	q, err := a.openQueue(ctx, queue)
	if err != nil {
		return err
	}
	defer q.c.Close()
	most := f.count
	if settle != nil && (most == 0 || most > client.DefaultMaxInFlight) {
		most = client.DefaultMaxInFlight
	}
	options := []client.ConsumeOption{client.MaxInFlight(most)}
	if settle == nil { // no message counts as started, so not even a kill uses an attempt
		options = append(options, client.Internal.DeferStarts(0))
	}
	// SIGPIPE would look like a crash to the broker, and cost the started messages an attempt.
	if survive := a.Process.SurviveClosedPipes; survive != nil {
		survive()
	}
	g, err := a.join(ctx, q, &f.joinFlags, options...)
	if err != nil {
		return err
	}
	defer g.Close()
	t := &taker{a: a, q: q, g: g, f: f, settle: settle}
	err = t.run(ctx)
	if output.ReaderLeft(err) {
		err = nil
	}
	return errors.Join(err, t.awaitSettlements(0))
}

// taker is one `margay consume`.
type taker struct {
	a      *app
	q      *queued
	g      *client.Consumer
	f      *consumeFlags
	settle settleFunc // nil: release at the end

	taken   int
	until   time.Time // deadline for releasing the first held message
	pending []*client.Settlement
}

func (t *taker) run(ctx context.Context) error {
	for t.f.count == 0 || t.taken < t.f.count {
		m, err := t.next(ctx)
		if m == nil {
			return err
		}
		if err := t.a.printMessage(m); err != nil {
			return err
		}
		// The output must be written before a message is settled. A look also learns of a closed pipe now,
		// instead of holding its messages while it waits for more.
		if err := t.a.Flush(); err != nil {
			return err
		}
		t.taken++
		if t.settle == nil {
			if t.until.IsZero() {
				t.until = time.Now().Add(time.Until(m.Deadline()) / 2)
			}
			continue
		}
		t.pending = append(t.pending, t.settle(m))
		if err := t.awaitSettlements(acksInFlight); err != nil {
			return err
		}
	}
	return nil
}

// next returns the next message, or nil at the end. An expected end is not an error.
func (t *taker) next(ctx context.Context) (*client.Message, error) {
	within, cancel := ctx, context.CancelFunc(func() {})
	if t.f.wait > 0 {
		within, cancel = context.WithTimeout(ctx, time.Duration(t.f.wait))
	}
	defer cancel()
	if !t.until.IsZero() {
		var stop context.CancelFunc
		within, stop = context.WithDeadline(within, t.until)
		defer stop()
	}
	for m, err := range t.g.Messages(within) {
		if err != nil && within.Err() != nil {
			return nil, nil //nolint:nilnil // interrupting it, or letting it wait in vain, is how it ends
		}
		if err != nil {
			return nil, aboutGroup(t.q, t.f.group, err)
		}
		return m, nil
	}
	return nil, nil //nolint:nilnil // as above
}

// awaitSettlements waits until at most left settlements are pending.
func (t *taker) awaitSettlements(left int) error {
	if len(t.pending) <= left {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), t.a.Global.Timeout)
	defer cancel()
	for _, s := range t.pending[:len(t.pending)-left] {
		if err := s.Wait(ctx); err != nil {
			t.pending = nil
			return aboutGroup(t.q, t.f.group, err)
		}
	}
	t.pending = append(t.pending[:0], t.pending[len(t.pending)-left:]...)
	return nil
}

// aboutGroup adds the group's name to an error.
func aboutGroup(q *queued, group string, err error) error {
	f := &exit.Error{Err: fmt.Errorf("group %s of %s: %w", group, q.name, err)}
	if errors.Is(err, code.NotFound) || errors.Is(err, code.Deleted) {
		f.Do = "`margay group list " + q.name + "` lists the groups, and `margay group create " + q.name + " " + group + "` creates this one"
		f.DoIfDeleting = "`margay group list " + q.name + "` lists the groups"
	}
	return f
}

// messageView is a message in JSON.
type messageView struct {
	ID       string `json:"id"`
	Attempt  int    `json:"attempt"`
	Priority uint8  `json:"priority,omitempty"`
	records.RecordView
}

func (a *app) printMessage(m *client.Message) error {
	switch a.Format() {
	case output.JSON:
		return a.JSON(messageView{m.ID().String(), m.Attempt, m.Priority, a.records.ViewDecoded(&m.Record)})
	case output.Raw:
		return a.records.PrintRawValue(&m.Record)
	case output.Text: // handled below
	}
	line := a.records.TextRecord(&m.Record)
	if m.Attempt > 1 {
		line += "\t" + a.Dim(fmt.Sprintf("(attempt %d)", m.Attempt))
	}
	return a.Line("%s", line)
}
