// SPDX-License-Identifier: Apache-2.0

package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func (a *app) tierListCommand() *cobra.Command {
	return a.Conn.OnCluster(&cobra.Command{
		Use:   "list",
		Short: "List the streams in the store, whether or not the cluster has them",
		Long: `A broker lists the store in its tier.url, which the cluster need not own. A stream whose settings are
not in the store has no name there.`,
		Example: command.Examples("tier list", "", "--output json"),
		Args:    cobra.NoArgs,
	}, func(ctx context.Context, c connect.Call) error {
		streams, err := c.Client.StoredStreams(ctx)
		if err != nil {
			return err
		}
		return terminal.PrintItems(a.Terminal, streams, "ID NAME SHARDS OBJECTS SIZE IN-CLUSTER", func(s control.StoredStream) []any {
			return []any{s.ID, topicName(s), s.Shards, s.Objects, human.RoundSize(s.Bytes), s.InCluster}
		})
	})
}

// topicName returns a stream's full name, with the real name of its Kafka topic.
func topicName(s control.StoredStream) string {
	if s.Settings == nil {
		return s.Name
	}
	return control.RealName(s.Name, s.Settings.KafkaName)
}

func (a *app) tierRecoverCommand() *cobra.Command {
	var (
		req control.RecoverRequest
		all bool
	)
	cmd := &cobra.Command{
		Use:   "recover [NAME|ID]",
		Short: "Bring a stream's uploaded records back from the store",
		Long: `Make everything that a stream has uploaded readable again, at its offsets: in a new cluster, or after a
restore, a forced promotion or the loss of a shard's files. A stream that the cluster lacks is created
with its name and settings. The cluster must own the store; see "margay tier claim".

Only each shard's newest object is downloaded. Cursors and groups return to their state at its end. Files
that are replaced move to lost/, and no object is deleted. The command can be repeated.

If a shard has several histories, or would lose something, the command describes that, leaves the stream
as it is, and exits with code 4.`,
		Example:     command.Examples("tier recover", "--all", "events --history longest", "5f0c1e7a9b3d4c2e8a6f1b0d7c9e3a42 --as events"),
		Annotations: command.Writes(),
		Args: func(_ *cobra.Command, args []string) error {
			switch {
			case len(args) > 1, all == (len(args) == 1):
				return exit.Misuse("give one stream's name or id, or --all; `margay tier list` shows them")
			case all && (req.Name != "" || req.Shards != 0 || req.FirstShards != 0 || req.Partitioner != ""):
				return exit.Misuse("--as, --shards, --first-shards and --partitioner apply to one stream, not to --all")
			}
			return nil
		},
	}
	f := cmd.Flags()
	f.BoolVar(&all, "all", false, "recover every stream in the store")
	f.StringVar(&req.Name, "as", "", "name for a stream that the cluster lacks (default: its name in the store)")
	f.StringSliceVar(&req.Histories, "history", nil, "for shards with several histories: longest, newest, or the ids that the command shows")
	f.BoolVar(&req.AcceptLoss, "accept-loss", false, "go on without missing or damaged objects, and without replicas that are damaged or down")
	f.BoolVar(&req.DryRun, "dry-run", false, "only describe the recovery; the cluster need not own the store")
	f.IntVar(&req.Shards, "shards", 0, "if the store has no settings: the number of shards (default: up to the last one with an object)")
	f.IntVar(&req.FirstShards, "first-shards", 0, "if the store has no settings, and shards were added: their original number")
	f.StringVar(&req.Partitioner, "partitioner", "", "if the store has no settings: the stream's partitioner (default xxh64)")
	command.Complete(cmd, "history", control.HistoryLongest, control.HistoryNewest)
	return a.Conn.OnCluster(cmd, func(ctx context.Context, c connect.Call) error {
		streams, err := c.Client.StoredStreams(ctx)
		if err != nil {
			return err
		}
		if all {
			return a.recoverAll(ctx, c.Client, streams, req)
		}
		if req.Name != "" {
			if req.Name, err = fullNameIn(c.Target, req.Name); err != nil {
				return err
			}
		}
		s, err := findStored(streams, c)
		if err != nil {
			return err
		}
		return a.recoverStream(ctx, c.Client, s, req)
	})
}

// fullNameIn adds the context's tenant and namespace to a name. A Kafka topic keeps its real name.
func fullNameIn(t *connect.Target, name string) (string, error) {
	tenant, namespace, _, err := t.FullName(name)
	return control.FullName(tenant, namespace, path.Base(name)), err
}

// findStored returns the stream whose id or name is the command's argument.
func findStored(streams []control.StoredStream, c connect.Call) (found control.StoredStream, _ error) {
	if i := slices.IndexFunc(streams, func(s control.StoredStream) bool { return s.ID == c.Name }); i >= 0 {
		return streams[i], nil
	}
	name, err := fullNameIn(c.Target, c.Name)
	if err != nil {
		return found, err
	}
	const byID = "find its id with `margay tier list`, and run `margay tier recover ID --as NAME`"
	switch named := slices.DeleteFunc(streams, func(s control.StoredStream) bool { return s.Name != control.StoredName(name) }); len(named) {
	case 0:
		return found, &exit.Error{Err: code.New(code.NotFound, "the store has no stream with the name %s", name), Do: byID}
	case 1:
		return named[0], nil
	default:
		return found, &exit.Error{Err: code.New(code.Conflict, "the store has %d streams with the name %s", len(named), name), Do: byID}
	}
}

// recoverAll goes on after a stream that is refused, so that one decision does not hold up the others.
func (a *app) recoverAll(ctx context.Context, c *control.Client, streams []control.StoredStream, req control.RecoverRequest) error {
	if len(streams) == 0 {
		return &exit.Error{Err: code.New(code.NotFound, "the store has no stream"), Do: "check the brokers' tier.url"}
	}
	uses := map[string]int{}
	for _, s := range streams {
		uses[s.Name]++
	}
	failed := 0
	for _, s := range streams {
		err := errors.New("several streams have this name: recover this one by its id")
		if s.InCluster || s.Name == "" || uses[s.Name] == 1 {
			err = a.recoverStream(ctx, c, s, req)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			a.Warn("%s (%s): %s", cmp.Or(topicName(s), "a stream without a name"), s.ID, command.Message(err))
			failed++
		}
	}
	if failed == 0 {
		return nil
	}
	return &exit.Error{
		Err: fmt.Errorf("could not recover %d of %s", failed, human.Count(len(streams), "stream")), Code: exit.Refused,
		Data: "no object was deleted", Do: "deal with the causes above, and repeat the command",
	}
}

func (a *app) recoverStream(ctx context.Context, c *control.Client, s control.StoredStream, req control.RecoverRequest) error {
	req.ID = s.ID
	r, err := c.RecoverStream(ctx, req)
	if err != nil {
		return &exit.Error{Err: err, Data: "no object was deleted", Do: "deal with the cause, and repeat the command"}
	}
	if err := a.printRecovery(r); err != nil {
		return err
	}
	if err := openDecision(r); err != nil {
		return err
	}
	l := r.Stream
	name := control.RealName(l.Name, l.KafkaName)
	switch {
	case s.InCluster && req.DryRun: // only the store's owner can look for lost objects
	case s.InCluster:
		return a.settleLostObjects(ctx, topicName(s), req.AcceptLoss)
	case s.Settings == nil:
		a.Warn("The store has no settings for %s, so it gets %s, and no limit of age or size.", name, human.Count(l.Shards, "shard"))
	case l.Replicas < s.Settings.Replicas:
		a.Warn("%s had %d replicas, but this cluster has brokers for only %d.", name, s.Settings.Replicas, l.Replicas)
	}
	return nil
}

// settleLostObjects accepts the loss of the objects that a stream still lacks, or else reports them as an error.
// A shard that keeps its files in a recovery also keeps the rows of such objects, and readers would stop there.
func (a *app) settleLostObjects(ctx context.Context, stream string, accept bool) error {
	c, full, _, err := a.Conn.ConnectTo(ctx, stream)
	var lost []client.LostObject
	if err == nil {
		defer c.Close()
		search, cancel := context.WithTimeout(ctx, a.Global.Timeout)
		defer cancel()
		lost, err = c.LostObjects(search, full)
	}
	switch {
	case err != nil: // the recovery has succeeded, and needs no access to the brokers
		a.Warn("Could not check %s for lost objects, which `margay tier accept-loss` lists: %s", stream, command.Message(err))
		return nil
	case len(lost) == 0:
		return nil
	case !accept:
		return &exit.Error{
			Err:  fmt.Errorf("readers stop at %s: see `margay tier accept-loss %s`", human.Count(len(lost), "lost object"), stream),
			Code: exit.Refused, Data: "everything else is recovered", Do: "put the objects back, or add --accept-loss",
		}
	}
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	if err := c.AcceptLoss(ctx, full, lost); err != nil {
		return aboutLoss(err, stream)
	}
	for _, o := range lost {
		a.Warn("%s shard %d: accepted the loss of %s", stream, o.Shard, offsetRange(o.From, o.To))
	}
	return nil
}

// openDecision returns an error if a recovery waits for the operator.
func openDecision(r control.Recovery) error {
	var need string
	for _, s := range r.Shards {
		switch s.State {
		case control.RecoveryUndecided:
			need = "a choice among its histories: add --history with longest, newest, or one id for each shard"
		case control.RecoveryLossy:
			need = cmp.Or(need, "a decision on the losses above: remove their causes, or add --accept-loss")
		}
	}
	if need == "" {
		return nil
	}
	return &exit.Error{Err: fmt.Errorf("the recovery of %s needs %s", r.Stream.Name, need), Code: exit.Refused, Data: "the stream is unchanged"}
}

func (a *app) printRecovery(r control.Recovery) error {
	name := control.FullName(r.Stream.Tenant, r.Stream.Namespace, r.Stream.Name)
	if a.Format() != output.Text {
		return a.PrintOutcome(r, name, "")
	}
	for _, s := range r.Shards {
		if err := a.Line("%s", a.Lines(recoveryText(control.RealName(name, r.Stream.KafkaName), s))); err != nil {
			return err
		}
	}
	return nil
}

func recoveryText(name string, s control.ShardRecovery) string {
	var text strings.Builder
	fmt.Fprintf(&text, "%s shard %d: ", name, s.Shard)
	switch offsets := offsetRange(s.FromOffset, s.ToOffset); s.State {
	case control.RecoveryUndecided:
		fmt.Fprintf(&text, "has %d histories", len(s.Histories))
		for _, h := range s.Histories {
			fmt.Fprintf(&text, "\n  %s: its own %s, last written %s", h.ID, offsetRange(h.ForkOffset, h.ToOffset), h.LastAppend.Format(time.RFC3339))
		}
	case control.RecoveryComplete:
		text.WriteString("needs nothing more; it has " + offsets)
	case control.RecoveryDone:
		text.WriteString("recovered " + offsets)
	default:
		text.WriteString("would recover " + offsets)
	}
	for _, loss := range s.Losses {
		text.WriteString("\n  loss: " + loss)
	}
	if s.Replaced > 0 {
		fmt.Fprintf(&text, "\n  this replaces %s of another history, whose files move to lost/", human.Count(int(s.Replaced), "record"))
	}
	if s.Aborted > 0 {
		fmt.Fprintf(&text, "\n  this aborts %s", human.Count(s.Aborted, "unfinished Kafka transaction"))
	}
	return text.String()
}

func offsetRange(from, to uint64) string {
	if from == to {
		return fmt.Sprintf("no records, and continues at offset %d", to)
	}
	return fmt.Sprintf("offsets %d to %d", from, to-1)
}
