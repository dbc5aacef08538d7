// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/arg"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// acksInFlight bounds the pending settlements of `consume`.
const acksInFlight = 256

type consumeFlags struct {
	group  string
	name   string
	count  int
	wait   command.Duration
	ack    bool
	nack   bool
	after  command.Duration
	reject string
	// postpone is nil without the flag, because a delay of zero is valid.
	postpone *command.Duration
}

func (a *app) consumeCommand() *cobra.Command {
	var f consumeFlags
	var postpone command.Duration
	cmd := &cobra.Command{
		Use:   "consume QUEUE --group GROUP",
		Short: "Consume messages from a queue and print them",
		Long: `Receive messages as a member of a consumer group and print them.

By default, --count messages are printed and then released without counting an attempt. After the
first message, the command waits at most half of the group's ack wait for the rest.

With --ack, each message is acknowledged once it is printed. The command runs until it is
interrupted, reaches --count, or receives nothing for --wait. --nack counts a failed attempt
instead: the message is redelivered after --after or the group's backoff. --reject turns messages
into dead letters. --postpone has them redelivered after a delay without counting an attempt.

If the group does not exist, it is created at the earliest message. To run a command for each
message, use 'margay work'. To view messages without consuming them, use 'margay queue peek'.

Text output shows SHARD/OFFSET, the key, the value and, for a redelivery, the attempt. Raw output is
the value and a newline. JSON output is one object per message. If the broker restarts, the command
reconnects and reports it on standard error.`,
		Example: `  margay consume emails --group mailers --count 10
  margay consume emails --group mailers --ack --wait 2s --output raw`,
		Args:              cobra.ExactArgs(1),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.CompleteLogs(control.PresetQueue),
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("postpone") {
				f.postpone = &postpone
			}
			if err := f.check(cmd.Flags().Changed); err != nil {
				return err
			}
			return a.consume(cmd.Context(), args[0], &f, cmd.Flags().Changed("reject"))
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.group, "group", "", "consumer group to join; created if it does not exist")
	flags.StringVar(&f.name, "name", "", "name of this consumer in listings (default: host name and process id)")
	flags.IntVar(&f.count, "count", 0, "stop after this many messages")
	flags.Var(&f.wait, "wait", "stop if no message arrives for this long")
	flags.BoolVar(&f.ack, "ack", false, "acknowledge each printed message")
	flags.BoolVar(&f.nack, "nack", false, "report a failed attempt for each printed message")
	flags.Var(&f.after, "after", "with --nack: delay before redelivery (default: the group's backoff)")
	flags.StringVar(&f.reject, "reject", "", "turn each printed message into a dead letter with this reason")
	flags.Var(&postpone, "postpone", "have each printed message redelivered after this delay, without counting an attempt")
	return cmd
}

func (f *consumeFlags) check(given func(flag string) bool) error {
	ends := 0
	for _, flag := range []bool{f.ack, f.nack, given("reject"), given("postpone")} {
		if flag {
			ends++
		}
	}
	if err := checkGroupName(f.group); err != nil {
		return err
	}
	switch {
	case ends > 1:
		return exit.Misuse("use only one of --ack, --nack, --reject and --postpone")
	case given("count") && f.count < 1:
		return exit.Misuse("--count %d: want at least one message", f.count)
	case given("after") && !f.nack:
		return exit.Misuse("--after requires --nack")
	case given("reject") && strings.TrimSpace(f.reject) == "":
		return exit.Misuse("--reject requires a reason")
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

// join consumes from a group, and reports if it created the group. ctx bounds the set-up.
func (a *app) join(ctx context.Context, q *queued, group, name string, options ...client.ConsumeOption) (*client.Consumer, error) {
	setup, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	if name == "" {
		name = thisProcess()
	}
	options = append(options, client.ConsumerName(name), client.OnStatus(a.tellStatus(q.full, "")))
	_, err := q.Group(group).Info(setup)
	if errors.Is(err, code.NotFound) {
		if _, gone := q.c.Info(setup, q.full); gone != nil {
			return nil, q.about(gone)
		}
		a.Note("%s: created group %s, starting at the earliest message", q.full, group)
		a.warnOfSimilarGroup(setup, q, group)
	}
	if len(a.Partial.Shards()) > 0 {
		// Other shards are served. The consumer waits briefly for the missing ones, and joins them later.
		setup = ctx
	}
	g, err := q.Consume(setup, group, options...)
	if err != nil {
		return nil, q.about(err)
	}
	return g, nil
}

// warnOfSimilarGroup warns if a new group's name looks like a typo. Such a group runs every job again,
// and later keeps the queue from deleting any.
func (a *app) warnOfSimilarGroup(ctx context.Context, q *queued, group string) {
	if len(a.Partial.Shards()) > 0 { // the listing would wait for the missing shards
		return
	}
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout/5)
	defer cancel()
	groups, _ := q.Groups(ctx) // only for a hint
	var names []string
	for _, g := range groups {
		const digits = "0123456789"
		if strings.TrimRight(g.Name, digits) != strings.TrimRight(group, digits) { // numbering is deliberate
			names = append(names, g.Name)
		}
	}
	if near := arg.Nearest(group, names); near != "" {
		a.Warn("warning: %s is a new group, which gets every message too; if you meant %s, run `margay group delete %s %s`", group, near, q.full, group)
	}
}

func (a *app) consume(ctx context.Context, queue string, f *consumeFlags, reject bool) error {
	a.SkipUnavailable(queue)
	q, err := a.openQueue(ctx, queue)
	if err != nil {
		return err
	}
	defer q.c.Close()
	settles := f.ack || f.nack || reject || f.postpone != nil
	most := f.count
	if settles && (most == 0 || most > client.DefaultMaxInFlight) {
		most = client.DefaultMaxInFlight
	}
	g, err := a.join(ctx, q, f.group, f.name, client.MaxInFlight(most))
	if err != nil {
		return err
	}
	defer g.Close()
	t := &taker{a: a, q: q, g: g, f: f}
	switch {
	case f.ack:
		t.settle = (*client.Message).AckAsync
	case f.nack:
		t.settle = func(m *client.Message) *client.Settlement {
			return m.NackAsync(time.Duration(f.after), "nacked with margay consume")
		}
	case f.postpone != nil:
		t.settle = func(m *client.Message) *client.Settlement { return m.PostponeAsync(time.Duration(*f.postpone)) }
	case reject:
		t.settle = func(m *client.Message) *client.Settlement { return m.RejectAsync(f.reject) }
	}
	err = t.run(ctx)
	return errors.Join(err, t.awaitSettlements(0))
}

// taker is one `margay consume`.
type taker struct {
	a      *app
	q      *queued
	g      *client.Consumer
	f      *consumeFlags
	settle func(*client.Message) *client.Settlement // nil: release at the end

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
		t.taken++
		if t.settle == nil {
			if t.until.IsZero() {
				t.until = time.Now().Add(time.Until(m.Deadline()) / 2)
			}
			continue
		}
		if err := t.a.Flush(); err != nil { // write the output before settling
			return err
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
	}
	return f
}

// messageView is a message in JSON.
type messageView struct {
	ID       string `json:"id"`
	Attempt  int    `json:"attempt"`
	Priority uint8  `json:"priority,omitempty"`
	recordView
}

func viewMessage(m *client.Message) messageView {
	return messageView{m.ID().String(), m.Attempt, m.Priority, viewRecord(&m.Record)}
}

func (a *app) printMessage(m *client.Message) error {
	switch a.Format() {
	case output.JSON:
		return a.JSON(viewMessage(m))
	case output.Raw:
		return a.Raw(m.Value)
	case output.Text: // handled below
	}
	line := textRecord(a, &m.Record)
	if m.Attempt > 1 {
		line += "\t" + a.Dim(fmt.Sprintf("(attempt %d)", m.Attempt))
	}
	return a.Line("%s", line)
}
