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
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/publish"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// peeked is how many messages `queue peek` shows by default.
const peeked = 10

// states returns the message states by name.
func states() map[string]client.MessageState {
	return map[string]client.MessageState{
		"ready": client.Ready, "delayed": client.Delayed, "in-flight": client.InFlight, "dead": client.Dead,
	}
}

// lookFlags select messages.
type lookFlags struct {
	records.SelectFlags
	header string
	count  int
}

func (f *lookFlags) define(cmd *cobra.Command) {
	f.Define(cmd, true) // the flags that select keys
	cmd.Flags().StringVar(&f.header, "header", "", "only messages that have this header, as NAME=VALUE")
	cmd.Flags().IntVar(&f.count, "count", f.count, "stop after this many messages")
}

func (f *lookFlags) options(given func(flag string) bool) ([]client.FindOption, error) {
	if given("count") && f.count < 1 {
		return nil, exit.Misuse("--count %d: want at least one message", f.count)
	}
	selectors, err := f.Selectors(given)
	if err != nil {
		return nil, err
	}
	var options []client.FindOption
	for _, s := range selectors {
		options = append(options, s)
	}
	if given("header") {
		headers, err := publish.ParseHeaders(f.header)
		if err != nil {
			return nil, err
		}
		options = append(options, client.WithHeader(headers[0].Key, headers[0].Value))
	}
	return options, nil
}

// groupFlag selects messages by their state in a group.
type groupFlag struct {
	group  string
	states []string
}

func (f *groupFlag) define(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.group, "group", "", "show each message's state in this group, and omit those it has settled")
	cmd.Flags().StringSliceVar(&f.states, "state", nil, "with --group: only ready, delayed, in-flight or dead messages (default: all except dead)")
	command.Complete(cmd, "state", "ready", "delayed", "in-flight", "dead")
}

func (f *groupFlag) options(given func(flag string) bool) ([]client.FindOption, error) {
	if !given("group") {
		if given("state") {
			return nil, exit.Misuse("--state requires --group")
		}
		return nil, nil
	}
	if err := checkGroupName(f.group); err != nil {
		return nil, err
	}
	options := []client.FindOption{client.OfGroup(f.group)}
	var set client.MessageState
	for _, word := range f.states {
		state, ok := states()[word]
		if !ok {
			return nil, exit.Misuse("--state %q: want ready, delayed, in-flight or dead", word)
		}
		set |= state
	}
	if set != 0 {
		options = append(options, client.InState(set))
	}
	return options, nil
}

func (a *app) queuePeekCommand() *cobra.Command {
	f := lookFlags{count: peeked}
	var of groupFlag
	return a.lookCommand(&f, &of, &cobra.Command{
		Use:   "peek QUEUE",
		Short: "Show the first messages of a queue without consuming them",
		Long: `Show the first messages of a queue, shard by shard. With --group, show that group's unsettled
messages and their states. A message in flight shows its consumer, and for how long it has run.
Consumers are not affected.

Text output shows SHARD/OFFSET, the key, the value and the state. Raw output is the value and a
newline. JSON output is one object per message.`,
		Example: `  margay queue peek emails
  margay queue peek emails --group mailers --state in-flight,delayed --output json`,
	})
}

func (a *app) queueFindCommand() *cobra.Command {
	var f lookFlags
	var of groupFlag
	return a.lookCommand(&f, &of, &cobra.Command{
		Use:   "find QUEUE",
		Short: "Find messages by key or header without consuming them",
		Long: `Show all matching messages of a queue, shard by shard. With --group, show only that group's
unsettled messages, with their states. The result is read in pages and is not a snapshot.

Text output shows SHARD/OFFSET, the key, the value and the state. Raw output is the value and a
newline. JSON output is one object per message.`,
		Example: `  margay queue find emails --key user/1
  margay queue find emails --header campaign=spring --group mailers --state dead`,
	})
}

func (a *app) lookCommand(f *lookFlags, of *groupFlag, cmd *cobra.Command) *cobra.Command {
	cmd.Args, cmd.ValidArgsFunction = cobra.ExactArgs(1), a.Conn.CompleteLogs(control.PresetQueue)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		options, err := f.options(cmd.Flags().Changed)
		if err != nil {
			return err
		}
		more, err := of.options(cmd.Flags().Changed)
		if err != nil {
			return err
		}
		return a.look(cmd.Context(), args[0], of.group, f.count, append(options, more...))
	}
	f.define(cmd)
	of.define(cmd)
	return a.records.Decodable(cmd)
}

// look prints messages, limited to most if that is positive. The timeout applies to each page.
func (a *app) look(ctx context.Context, queue, group string, most int, options []client.FindOption) error {
	a.Conn.ReportUnavailable(queue)
	q, err := a.openQueue(ctx, queue)
	if err != nil {
		return err
	}
	defer q.c.Close()
	n := 0
	for m, err := range q.Find(ctx, options...) {
		switch {
		case err == nil:
		case group != "" && errors.Is(err, code.NotFound):
			if _, gone := q.c.Info(ctx, q.full); gone != nil {
				return q.about(gone)
			}
			return aboutGroup(q, group, err)
		default:
			return q.about(err)
		}
		if err := a.printQueued(m); err != nil {
			return err
		}
		if n++; n == most {
			break
		}
	}
	return nil
}

// queuedView is a browsed message in JSON.
type queuedView struct {
	ID       string    `json:"id"`
	State    string    `json:"state,omitempty"` // in the group
	Attempts int       `json:"attempts"`        // finished attempts
	Due      time.Time `json:"due,omitzero"`
	Expires  time.Time `json:"expires,omitzero"`
	Consumer string    `json:"consumer,omitempty"`
	Reason   string    `json:"reason,omitempty"`
	Error    string    `json:"error,omitempty"`
	Since    time.Time `json:"since,omitzero"`
	Priority uint8     `json:"priority,omitempty"`
	records.RecordView
}

func stateWord(s client.MessageState) string {
	for word, state := range states() {
		if s == state {
			return word
		}
	}
	return ""
}

func (a *app) printQueued(m *client.QueueRecord) error {
	switch a.Format() {
	case output.JSON:
		return a.JSON(queuedView{
			ID: m.ID().String(), State: stateWord(m.State), Attempts: m.Attempts, Due: m.Due.UTC(), Expires: m.Expires.UTC(),
			Consumer: m.Consumer, Reason: client.Internal.ReasonName(m.Reason), Error: m.Error, Since: m.Since.UTC(), Priority: m.Priority,
			RecordView: a.records.ViewDecoded(&m.Record),
		})
	case output.Raw:
		return a.records.PrintRawValue(&m.Record)
	case output.Text: // handled below
	}
	line := a.records.TextRecord(&m.Record)
	if words := queuedWords(m); words != "" {
		line += "\t" + a.Dim("("+words+")")
	}
	return a.Line("%s", line)
}

// queuedWords describes a message's state in the group.
func queuedWords(m *client.QueueRecord) string {
	var words []string
	switch m.State {
	case client.Ready:
		words = append(words, "ready")
	case client.Delayed:
		words = append(words, "delayed")
	case client.InFlight:
		words = append(words, "in flight")
		if m.Consumer != "" {
			words[0] += " at " + output.Show([]byte(m.Consumer))
		}
		if !m.Since.IsZero() { // the broker's clock may be ahead
			running := max(time.Since(m.Since), 0).Truncate(time.Second)
			words = append(words, "running for "+control.Duration(running).String())
		}
	case client.Dead:
		return letterWords(m)
	case client.Stored: // no group, so only the record's own fields
	}
	if m.Attempts > 0 {
		words = append(words, human.Count(m.Attempts, "attempt")+" failed"+because(m.Error))
	}
	if left := time.Until(m.Due); !m.Due.IsZero() && left > 0 {
		words = append(words, "due in "+human.LifeLeft(left))
	}
	if left := time.Until(m.Expires); !m.Expires.IsZero() && left > 0 {
		words = append(words, human.LifeLeft(left)+" left")
	}
	return strings.Join(words, ", ")
}

func (a *app) queueCancelCommand() *cobra.Command {
	var of string
	cmd := &cobra.Command{
		Use:   "cancel QUEUE ID...",
		Short: "Cancel waiting messages so that they are not delivered",
		Long: `Cancel the messages given as SHARD/OFFSET in every group, or only in --group, and print the count.
Messages in flight are not affected. For dead letters, use 'margay deadletter discard'.`,
		Example: `  margay queue cancel emails 0/42
  margay queue cancel emails 0/42 1/7 --group mailers`,
		Args:              cobra.MinimumNArgs(2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteLogs(control.PresetQueue),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.aboutMessages(cmd, args, of, "cancelled", "cancelled",
				func(ctx context.Context, q *queued, ids []client.MessageID) (uint64, error) {
					if of != "" {
						return q.Group(of).Cancel(ctx, ids...)
					}
					return q.Cancel(ctx, ids...)
				})
		},
	}
	cmd.Flags().StringVar(&of, "group", "", "for this group only")
	return cmd
}

func (a *app) queueRescheduleCommand() *cobra.Command {
	var of, at string
	var after command.Duration
	cmd := &cobra.Command{
		Use:   "reschedule QUEUE ID... --in DURATION|--at TIME",
		Short: "Change the delivery time of waiting messages",
		Long: `Change when the messages given as SHARD/OFFSET are due, in every group or only in --group, and print
the count. --in 0s makes them due now. Messages in flight are not affected.`,
		Example: `  margay queue reschedule emails 0/42 --in 1h
  margay queue reschedule emails 0/42 1/7 --at 2026-12-24T18:00:00Z`,
		Args:              cobra.MinimumNArgs(2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteLogs(control.PresetQueue),
		RunE: func(cmd *cobra.Command, args []string) error {
			due := time.Now().Add(time.Duration(after))
			switch given := cmd.Flags().Changed; {
			case given("in") == given("at"):
				return exit.Misuse("give exactly one of --in DURATION and --at TIME")
			case given("at"):
				t, zoneAssumed, err := control.ParseTime(at, time.Local)
				if err != nil {
					return exit.Misuse("--at: %w", err)
				}
				if due = t; zoneAssumed {
					a.WarnZone(at, t)
				}
			}
			when := "due now"
			if left := time.Until(due); left > 0 {
				when = "due in " + control.Duration(left.Round(time.Second)).String()
			}
			return a.aboutMessages(cmd, args, of, "rescheduled", when,
				func(ctx context.Context, q *queued, ids []client.MessageID) (uint64, error) {
					if of != "" {
						return q.Group(of).Reschedule(ctx, due, ids...)
					}
					return q.Reschedule(ctx, due, ids...)
				})
		},
	}
	cmd.Flags().StringVar(&of, "group", "", "for this group only")
	cmd.Flags().Var(&after, "in", "due this long from now, such as 1h; 0s is now")
	cmd.Flags().StringVar(&at, "at", "", "due at this time, such as 2026-12-24T18:00:00Z")
	return cmd
}

// aboutMessages applies an action to the named messages. It fails if none was affected, since a
// script that names a message expects the action to happen.
func (a *app) aboutMessages(
	cmd *cobra.Command, args []string, group, verb, done string, do func(context.Context, *queued, []client.MessageID) (uint64, error),
) error {
	if group != "" || cmd.Flags().Changed("group") {
		if err := checkGroupName(group); err != nil {
			return err
		}
	}
	return a.queueWithin(cmd, args[0], func(ctx context.Context, q *queued) error {
		ids, err := q.messageIDs(ctx, args[1:])
		if err != nil {
			return err
		}
		n, err := do(ctx, q, ids)
		if err == nil && n == 0 {
			err = code.New(code.NotFound, "none of %s is waiting for delivery", human.Count(len(ids), "message"))
		}
		if err != nil {
			return q.aboutMessage(ctx, group, err)
		}
		return a.counted(q, group, verb, n, "message", done)
	})
}

// aboutMessage adds context to an error. It distinguishes an unavailable message from a missing
// queue or group, which share an error code.
func (q *queued) aboutMessage(ctx context.Context, group string, err error) error {
	if errors.Is(err, code.NotFound) {
		if _, gone := q.c.Info(ctx, q.full); gone != nil {
			return q.about(gone)
		}
		if group != "" {
			if _, gone := q.Group(group).Info(ctx); gone != nil {
				return aboutGroup(q, group, gone)
			}
		}
		return &exit.Error{Err: fmt.Errorf("queue %s: %w", q.name, err), Do: "check their state with `margay queue peek " + q.name + " --group GROUP`"}
	}
	if group != "" {
		return aboutGroup(q, group, err)
	}
	return q.about(err)
}
