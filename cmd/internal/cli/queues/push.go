// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/publish"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// messageFlags describe the message of `push` or `call`.
type messageFlags struct {
	publish.Flags
	priority uint8
	at       string
	reply    replyFlags
}

func (f *messageFlags) define(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.Key, "key", "", "message key; selects the shard, and orders delivery in groups with --order key")
	flags.StringArrayVar(&f.Headers, "header", nil, "header of the message as NAME=VALUE; may be repeated")
	flags.StringVar(&f.KeyFrom, "key-from", "", "take each key from its value: re:REGEXP (first group or whole match) or json:/POINTER")
	flags.Var(&f.Delay, "delay", "delay before the message is delivered, such as 5m")
	flags.StringVar(&f.at, "at", "", "deliver the message at this time, such as 2026-12-24T18:00:00Z; a past time means now")
	flags.Var(&f.TTL, "ttl", "time to live, including the delay; 0s means no expiry")
	flags.Uint8Var(&f.priority, "priority", 0, "0 to 9; higher priorities are delivered first")
	flags.StringVar(&f.ShardKey, "shard-key", "", "select the shard by this value instead of the key; not stored")
	flags.StringVar(&f.DedupID, "dedup-id", "", "deduplication id: repeats within the queue's dedup window are stored only once")
}

// messageRecipe checks the flags, and returns the recipe and the options of each message.
func (a *app) messageRecipe(cmd *cobra.Command, f *messageFlags) (*publish.Recipe, []client.RecordOption, error) {
	if f.priority > batch.MaxPriority {
		return nil, nil, exit.Misuse("--priority %d: want 0 to %d", f.priority, batch.MaxPriority)
	}
	due, err := a.dueAt(cmd, f.at, &f.Flags)
	if err != nil {
		return nil, nil, err
	}
	call, err := f.reply.options(cmd)
	if err != nil {
		return nil, nil, err
	}
	recipe, err := a.source.NewRecipe(&f.Flags, cmd.Flags().Changed)
	if err != nil {
		return nil, nil, err
	}
	recipe.Priority = f.priority
	return recipe, append(due, call...), nil
}

func (a *app) pushCommand() *cobra.Command {
	var f messageFlags
	cmd := &cobra.Command{
		Use:   "push QUEUE [VALUE]",
		Short: "Push a message onto a queue, or a message for each line of standard input",
		Long: `Push VALUE as one message. Without VALUE, push all of standard input as one message, or with
--lines, each line as a message. Lines are read as in 'margay pub'; use --text for a file saved by
an editor or on Windows.

The queue keeps a message until every consumer group has settled it. --delay or --at postpones
delivery, --ttl makes the message expire, and --priority lets it overtake others.

The output identifies the message as SHARD/OFFSET, for 'margay queue cancel' and 'reschedule'. Raw
output is only that id. For a call, it is the ticket for 'margay reply', whose part before @ is the id.

If a line fails, the command stops with a non-zero exit code and reports which lines were stored,
which were not, and which are unknown.`,
		Example: `  margay push emails '{"to":"ada@example.com"}' --delay 5m
  margay push emails --lines --key-from json:/to < letters.jsonl`,
		Args:              cobra.RangeArgs(1, 2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteLogs(control.PresetQueue),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.push(cmd, args, &f)
		},
	}
	f.define(cmd)
	f.reply.define(cmd, "make the message a call, and keep its outcome this long for 'margay reply'")
	cmd.Flags().BoolVar(&f.Lines, "lines", false, "push each line of standard input")
	f.Input.DefineForRecords(cmd)
	return cmd
}

// dueAt returns the option for --at, if that is given.
func (a *app) dueAt(cmd *cobra.Command, at string, f *publish.Flags) ([]client.RecordOption, error) {
	if !cmd.Flags().Changed("at") {
		return nil, nil
	}
	t, zoneAssumed, err := control.ParseTime(at, time.Local)
	switch {
	case cmd.Flags().Changed("delay"):
		return nil, exit.Misuse("--at cannot be used with --delay")
	case err != nil:
		return nil, exit.Misuse("--at: %w", err)
	case f.TTL > 0 && time.Duration(f.TTL) <= time.Until(t):
		return nil, exit.Misuse("--ttl %v counts from now, and ends before --at", &f.TTL)
	case zoneAssumed:
		a.WarnZone(at, t)
	}
	return []client.RecordOption{client.At(t)}, nil
}

func (a *app) push(cmd *cobra.Command, args []string, f *messageFlags) error {
	recipe, options, err := a.messageRecipe(cmd, f)
	if err != nil {
		return err
	}
	if err := f.OneSource(args, a.Streams.InTerminal); err != nil {
		return err
	}
	q, err := a.openQueue(cmd.Context(), args[0], a.Conn.DeliveryOptions(cmd, f.Lines)...)
	if err != nil {
		return err
	}
	defer q.c.Close()
	if f.Lines {
		return a.source.PublishLines(cmd.Context(), &f.Flags, recipe, &publish.LineWriter{
			Preset: control.PresetQueue, Name: q.name, Acked: a.printPushed,
			Send: func(ctx context.Context, rec client.Record) func(context.Context) (client.Ack, error) {
				return q.PushAsync(ctx, rec, options...).Wait
			},
		})
	}
	value, err := a.source.OneValue(args)
	if err != nil {
		return err
	}
	rec, err := recipe.Record(value)
	if err != nil {
		return err
	}
	rec = rec.With(options...)
	ack, err := q.Push(cmd.Context(), rec)
	if err != nil && client.Internal.IsCall(&rec) {
		return q.aboutCall(err)
	}
	if err != nil {
		return q.about(err)
	}
	if a.Format() != output.Text {
		return a.printPushed(0, ack)
	}
	due := ""
	if f.Delay > 0 {
		due = ", due in " + f.Delay.String()
	} else if rec.Delay > 0 {
		due = ", due in " + control.Duration(rec.Delay.Round(time.Second)).String()
	}
	ticket := ""
	if client.Internal.IsCall(&rec) {
		ticket = ", ticket " + ack.Ticket().String()
	}
	return a.Line("%s message %s%s%s%s", a.Bold(q.name), messageID(ack.Shard, ack.Offset), ticket, due, a.Dim(publish.ReachedByAck(ack)))
}

// pushedView is an acknowledged message in JSON.
type pushedView struct {
	ID     string `json:"id"`
	Ticket string `json:"ticket,omitempty"`
	publish.AckView
}

// printPushed prints an acknowledgement. In text format, it prints only a call's ticket.
func (a *app) printPushed(line uint64, ack client.Ack) error {
	id := messageID(ack.Shard, ack.Offset)
	ticket := ""
	if ack.LogTag != 0 {
		ticket = ack.Ticket().String()
	}
	switch a.Format() {
	case output.JSON:
		return a.JSON(pushedView{id, ticket, publish.ViewAck(line, ack)})
	case output.Raw:
		return a.Line("%s", cmp.Or(ticket, id))
	case output.Text: // a line per message would be noise, but a call is of no use without its ticket
		if ticket != "" {
			return a.Line("%s", ticket)
		}
	}
	return nil
}

func messageID(shard uint32, offset uint64) string {
	return client.MessageID{Shard: shard, Offset: offset}.String()
}

// queued is a queue that a command uses: the handle, and its name as the user typed it.
type queued struct {
	*client.Queue
	c          *client.Client
	full, name string
}

// openQueue connects to a queue. The caller closes the client.
func (a *app) openQueue(ctx context.Context, queue string, options ...client.Option) (*queued, error) {
	c, full, name, err := a.Conn.ConnectTo(ctx, queue, options...)
	if err != nil {
		return nil, err
	}
	return &queued{c.Queue(full), c, full, name}, nil
}

// queueWithin connects to a queue and runs do, which must be done within --timeout.
func (a *app) queueWithin(cmd *cobra.Command, queue string, do func(ctx context.Context, q *queued) error) error {
	q, err := a.openQueue(cmd.Context(), queue)
	if err != nil {
		return err
	}
	defer q.c.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), a.Global.Timeout)
	defer cancel()
	return do(ctx, q)
}

// about adds the queue's name to an error.
func (q *queued) about(err error) error { return connect.AboutPreset(control.PresetQueue, err, q.name) }

// messageIDs parses message IDs. The shard may be omitted if the queue has only one.
func (q *queued) messageIDs(ctx context.Context, args []string) ([]client.MessageID, error) {
	ids, err := client.Internal.MessageIDs(ctx, q.Queue, args)
	if errors.Is(err, code.BadRequest) {
		return nil, exit.Misuse("%s", code.From(err).Message)
	}
	if err != nil {
		return nil, q.about(err)
	}
	return ids, nil
}
