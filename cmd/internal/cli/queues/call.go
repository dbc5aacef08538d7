// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const defaultCallWait = command.Duration(30 * time.Second)

// replyFlags make a message a call.
type replyFlags struct {
	keep command.Duration
	from string
}

func (f *replyFlags) define(cmd *cobra.Command, keepHelp string) {
	cmd.Flags().Var(&f.keep, "keep-reply", keepHelp)
	cmd.Flags().StringVar(&f.from, "reply-from", "", "the group that replies, if several would receive the message")
}

func (f *replyFlags) options(cmd *cobra.Command) (options []client.RecordOption, _ error) {
	if keep := time.Duration(f.keep); cmd.Flags().Changed("keep-reply") {
		if keep < batch.MinKeepReply || keep > batch.MaxKeepReply {
			return nil, exit.Misuse("--keep-reply %v: want 1s to 30d", keep)
		}
		options = append(options, client.KeepReply(keep))
	}
	if cmd.Flags().Changed("reply-from") {
		if err := checkGroupName(f.from); err != nil {
			return nil, err
		}
		options = append(options, client.ReplyFrom(f.from))
	}
	return options, nil
}

const replyOutputHelp = `Text output is the reply, with control characters escaped, and raw output is its exact bytes. Without
a reply, the exit code says why, and standard error has the details:

  6  the worker replied with an error; in JSON, details.error_type and details.reason are its type
     and message
  4  the message was rejected, ran out of attempts, expired or was cancelled
  5  the worker acknowledged the message without a reply
  1  the wait ended first`

func (a *app) callCommand() *cobra.Command {
	var f messageFlags
	wait := defaultCallWait
	cmd := &cobra.Command{
		Use:   "call QUEUE [VALUE]",
		Short: "Push a message and print its worker's reply",
		Long: `Push VALUE, or all of standard input, as one message, and wait for the reply of a worker such as
'margay work --reply'. Without --ttl, the replying group does not start it after the wait has ended.

The call is refused if no group would receive it, or if several would and --reply-from names none.

` + replyOutputHelp,
		Example: `  margay call sums '1 2 3'
  margay call thumbnails --wait 2m -o raw < photo.jpg > small.jpg`,
		Args:              cobra.RangeArgs(1, 2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteLogs(control.PresetQueue),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.call(cmd, args, &f, time.Duration(wait))
		},
	}
	f.define(cmd)
	f.reply.define(cmd, "how long 'margay reply' can get the outcome too (default 1m)")
	cmd.Flags().Var(&wait, "wait", "how long to wait for the reply; 0s means no limit")
	return cmd
}

func (a *app) call(cmd *cobra.Command, args []string, f *messageFlags, wait time.Duration) error {
	recipe, options, err := a.messageRecipe(cmd, f)
	if err != nil {
		return err
	}
	if len(args) == 1 && a.Streams.InTerminal {
		return exit.Misuse("no value: give VALUE, or pipe one in")
	}
	if cmd.Flags().Changed("ttl") { // 0s too
		options = append(options, client.TTL(time.Duration(f.TTL)))
	}
	q, err := a.openQueue(cmd.Context(), args[0], a.Conn.DeliveryOptions(cmd, false)...)
	if err != nil {
		return err
	}
	defer q.c.Close()
	value, err := a.source.OneValue(args)
	if err != nil {
		return err
	}
	rec, err := recipe.Record(value)
	if err != nil {
		return err
	}
	ctx, cancel := waitUpTo(cmd.Context(), wait)
	defer cancel()
	reply, err := q.Call(ctx, rec, options...)
	if err != nil {
		return q.aboutCall(err)
	}
	return a.printReply(reply)
}

func waitUpTo(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	if limit == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, limit)
}

func (a *app) replyCommand() *cobra.Command {
	wait := defaultCallWait
	var poll bool
	cmd := &cobra.Command{
		Use:   "reply QUEUE TICKET",
		Short: "Print the reply to an earlier call",
		Long: `Print the reply to a message of 'margay call' or 'margay push --keep-reply', and wait for it if
necessary. A key that may only publish gets the replies to its own calls.

The push prints the TICKET, and so does a call whose wait ends. Unlike a message's id, it never names
another call, even after a restore. SHARD/OFFSET@any means whichever call now has that id.

` + replyOutputHelp,
		Example: `  margay reply reports 0/17@3-9f2c41ab --wait 10m
  margay reply reports 0/17@3-9f2c41ab --no-wait -o json`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: a.Conn.CompleteLogs(control.PresetQueue),
		RunE: func(cmd *cobra.Command, args []string) error {
			if poll && cmd.Flags().Changed("wait") {
				return exit.Misuse("--wait and --no-wait cannot be used together")
			}
			return a.reply(cmd.Context(), args, time.Duration(wait), poll)
		},
	}
	cmd.Flags().Var(&wait, "wait", "how long to wait for the reply; 0s means no limit")
	cmd.Flags().BoolVar(&poll, "no-wait", false, "report a pending call at once")
	return cmd
}

func (a *app) reply(ctx context.Context, args []string, wait time.Duration, poll bool) error {
	ticket, err := client.ParseTicket(args[1])
	if err != nil {
		return exit.Misuse("%s", command.Message(err))
	}
	q, err := a.openQueue(ctx, args[0])
	if err != nil {
		return err
	}
	defer q.c.Close()
	get := q.Reply
	if poll {
		get, wait = q.PollReply, a.Global.Timeout
	}
	ctx, cancel := waitUpTo(ctx, wait)
	defer cancel()
	reply, err := get(ctx, ticket)
	if err != nil {
		return q.aboutCall(err)
	}
	return a.printReply(reply)
}

// callDetails describes a call without a reply in JSON.
type callDetails struct {
	ID     string           `json:"id"`
	Ticket client.Ticket    `json:"ticket"`
	State  client.CallState `json:"state"`
	Reason string           `json:"reason,omitempty"`

	ErrorType string `json:"error_type,omitempty"`
}

// aboutCall is like [queued.about] for an error that may concern the call instead of the queue.
func (q *queued) aboutCall(err error) error {
	failed, stored := errors.AsType[*client.CallError](err)
	if !stored {
		f := connect.AboutPreset(control.PresetQueue, err, q.name)
		if e := client.AsError(err); e != nil && e.Code == code.NotFound && e.Details.Set.Has(code.DetailIndex) {
			f.Do = "see `margay call --help`" // the queue exists
		}
		if errors.Is(err, code.SeveralGroups) {
			f.Do = "add --reply-from GROUP; `margay group list " + q.name + "` shows the groups"
		}
		return f
	}
	f := &exit.Error{
		Err: err, Code: exit.Refused, Details: callDetails{failed.ID.String(), failed.Ticket, failed.State, failed.Reason, failed.ErrorType},
		Data: "the message was stored, and will get no reply", Do: "call again if the work is still needed",
	}
	cause := "check that a worker runs"
	if failed.Reason != "" { // a worker has run it
		cause = "fix the error of its last attempt"
	}
	switch failed.State {
	case client.CallErrored:
		f.Code, f.Data = exit.ErrorReply, "a worker has processed the message; it is not retried, and is no dead letter"
		f.Do = "correct the request as the worker's error says"
	case client.CallPending:
		f.Code, f.Data = exit.Unknown, "the message is stored; a worker that starts it before its deadline or TTL may still reply"
		f.Do = fmt.Sprintf("%s, and wait again with `margay reply %s %s`", cause, q.name, failed.Ticket)
	case client.CallRejected, client.CallFailed:
		f.Data = "the message became a dead letter; a redrive runs it again, but does not change this outcome"
		f.Do = "call again for a reply; unless it was redriven or discarded, the message is in `margay deadletter list " + q.name + " GROUP`"
	case client.CallExpired:
		f.Do = cause + ", or allow more time with --wait or --ttl"
	case client.CallCancelled:
		f.Data += "; a group that is later created or moved before it still runs it, unless it has a --ttl that has ended"
	case client.CallLost:
	}
	return f
}

// replyView is a reply in JSON.
type replyView struct {
	ID       string        `json:"id"`
	Ticket   client.Ticket `json:"ticket"`
	Value    string        `json:"value"`
	Encoding string        `json:"value_encoding"`
}

func (a *app) printReply(r client.Reply) error {
	if r.Value == nil { // a script would take an empty output for the reply
		return &exit.Error{
			Err: code.New(code.NotFound, "message %s was acknowledged without a reply", r.ID), Code: exit.NotThere,
			Data: "a worker has processed the message", Do: "give `margay work` the flag --reply, or have the worker's handler reply",
			Details: callDetails{ID: r.ID.String(), Ticket: r.Ticket, State: "acked"},
		}
	}
	if a.Format() == output.JSON {
		text, encoding := output.Encode(r.Value)
		return a.JSON(replyView{r.ID.String(), r.Ticket, text, encoding})
	}
	if a.Format() == output.Raw {
		_, err := a.Streams.Out.Write(r.Value)
		return err
	}
	for line := range bytes.Lines(r.Value) {
		if err := a.Line("%s", output.Show(bytes.TrimSuffix(line, []byte("\n")))); err != nil {
			return err
		}
	}
	return nil
}
