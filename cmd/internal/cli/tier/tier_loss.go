// SPDX-License-Identifier: Apache-2.0

package tier

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
)

type lossFlags struct {
	objects []string
	yes     bool
}

func (a *app) acceptLossCommand() *cobra.Command {
	var f lossFlags
	cmd := &cobra.Command{
		Use:   "accept-loss STREAM",
		Short: "Let readers pass the objects that the store has lost",
		Long: `List a tiered stream's objects that are missing or damaged, and whose segments have left the disks.
Damage is found once a reader has met it. Without --yes, nothing changes.

With --yes, the brokers check each object again, and remove it from the stream. Readers get a gap for its
records, and groups count them as lost. If an object comes back later, "margay tier recover" adds it again.
The command fails if the store is not usable.

Raw output is each object's name. JSON output is one object for each.`,
		Example:           command.Examples("tier accept-loss", "events", "events --yes"),
		Args:              cobra.ExactArgs(1),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteStreams,
		RunE:              func(cmd *cobra.Command, args []string) error { return a.acceptLoss(cmd.Context(), args[0], f) },
	}
	cmd.Flags().StringArrayVar(&f.objects, "object", nil, "only the object with this `name`, as the preview lists it; repeatable")
	cmd.Flags().BoolVar(&f.yes, "yes", false, "accept the loss")
	return cmd
}

func (a *app) acceptLoss(ctx context.Context, stream string, f lossFlags) error {
	a.Conn.ReportUnavailable(stream)
	c, full, name, err := a.Conn.ConnectTo(ctx, stream)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	lost, err := c.LostObjects(ctx, full)
	if err != nil {
		return aboutLoss(err, name)
	}
	if lost, err = f.selected(lost); err != nil {
		return err
	}
	// This precedes the acceptance, which makes holes of the objects themselves.
	skips, err := holesOf(ctx, c, full, lost)
	if err != nil {
		return aboutLoss(err, name)
	}
	if f.yes {
		if err := c.AcceptLoss(ctx, full, lost); err != nil {
			return aboutLoss(err, name)
		}
	}
	return a.printLoss(full, lost, skips, f.yes)
}

// holesOf returns the holes of the shards that have lost objects.
func holesOf(ctx context.Context, c *client.Client, stream string, lost []client.LostObject) (client.Holes, error) {
	var shards []client.Offsets
	for _, o := range lost {
		if shard := (client.Offsets{Shard: o.Shard}); !slices.Contains(shards, shard) {
			shards = append(shards, shard)
		}
	}
	return c.Holes(ctx, stream, shards)
}

// selected returns the objects that --object names, or all without it.
func (f lossFlags) selected(lost []client.LostObject) ([]client.LostObject, error) {
	if len(f.objects) == 0 {
		return lost, nil
	}
	for _, name := range f.objects {
		if !slices.ContainsFunc(lost, func(o client.LostObject) bool { return o.Name == name }) {
			return nil, exit.Misuse("--object: %q is not a lost object of the stream", name)
		}
	}
	return slices.DeleteFunc(lost, func(o client.LostObject) bool { return !slices.Contains(f.objects, o.Name) }), nil
}

// lostObjectView is a lost object in JSON.
type lostObjectView struct {
	Stream   string `json:"stream"`
	Shard    uint32 `json:"shard"`
	Name     string `json:"name"`
	From     uint64 `json:"from"`
	To       uint64 `json:"to"`
	Damaged  bool   `json:"damaged"`
	Accepted bool   `json:"accepted"`
}

func (a *app) printLoss(stream string, lost []client.LostObject, skips client.Holes, accepted bool) error {
	records := 0
	for _, o := range lost {
		n := int(skips.Records(client.Offsets{Shard: o.Shard, Latest: o.To}, o.From, o.To))
		records += n
		if err := a.printLostObject(lostObjectView{stream, o.Shard, o.Name, o.From, o.To, o.Damaged, accepted}, n); err != nil {
			return err
		}
	}
	switch {
	case a.Format() != output.Text:
		return nil
	case len(lost) == 0:
		return a.Line("no record of %s is known to be lost", stream)
	case accepted:
		return a.Line("accepted the loss of %s; readers get a gap", human.Count(records, "record"))
	}
	return a.Line("nothing was changed: put the objects back, or add --yes to accept the loss of %s", human.Count(records, "record"))
}

func (a *app) printLostObject(o lostObjectView, records int) error {
	state := "missing"
	if o.Damaged {
		state = "damaged"
	}
	text := fmt.Sprintf("shard %d, %s from offset %d: %s is %s", o.Shard, human.Count(records, "record"), o.From, o.Name, state)
	return a.PrintOutcome(o, o.Name, text)
}

// aboutLoss replaces the stock advice for errors, which is about publishes.
func aboutLoss(err error, name string) error {
	e := &exit.Error{Err: fmt.Errorf("stream %s: %w", name, err)}
	switch code.From(err).Code {
	case code.Unavailable:
		e.Do = "`margay status` shows what is unavailable; the command can be repeated"
	case code.Conflict:
		e.Do = "run the command again to see what is still lost"
	case code.Timeout:
		e.Do = "repeat the command with a longer --timeout: the brokers download damaged objects"
	default:
		return connect.AboutStream(err, name)
	}
	return e
}
