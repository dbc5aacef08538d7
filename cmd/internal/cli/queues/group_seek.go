// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/wire/control"
)

func (a *app) groupSeekCommand() *cobra.Command {
	var shard uint32
	cmd := &cobra.Command{
		Use:   "seek QUEUE GROUP PLACE",
		Short: "Move a group to another position",
		Long: `Move a group to PLACE: earliest, latest, an offset (with --shard if the queue has several), a time
such as '2026-01-31 12:00', or a time relative to now such as -15m (write -- before it).

Messages before that position count as done. All retained messages from it onwards are delivered,
even those settled earlier. A queue deletes messages that all groups have settled; a stream keeps
them. Claims on messages in flight are revoked, and dead letters from the position onwards are
cleared.

If the seek skips waiting messages, the command asks in a terminal, and otherwise needs --yes.
Without --yes, latest means the end at which the messages were counted, so later ones are not skipped.`,
		Example: `  margay group seek emails mailers latest
  margay group seek orders billing 120000 --shard 2`,
		Args:              cobra.ExactArgs(3),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.completeGroups,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withGroup(cmd, args, func(ctx context.Context, q *queued, g *client.Group) error {
				info, err := q.c.Info(ctx, q.full)
				if err != nil {
					return q.about(err)
				}
				to, err := a.parseGroupPlace(args[2], shard, cmd.Flags().Changed("shard"), info.Shards)
				if err != nil {
					return err
				}
				loss, ends := a.lossOfSeek(cmd, g, &to)
				if err := a.consentToSkip(cmd, q, info, loss); err != nil {
					return err
				}
				return a.seek(cmd.Context(), q, g, &to, ends)
			})
		},
	}
	cmd.SetFlagErrorFunc(command.Dashed("a relative time", "margay group seek QUEUE GROUP -- -15m"))
	cmd.Flags().Uint32Var(&shard, "shard", 0, "move in this shard only")
	terminal.AddYesFlag(cmd)
	return cmd
}

// seek has a timeout of its own, because a person may have taken long to confirm it.
func (a *app) seek(ctx context.Context, q *queued, g *client.Group, to *groupPlace, ends map[uint32]uint64) error {
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	if err := g.Seek(ctx, to.asCounted(ends)); err != nil {
		return q.aboutMessage(ctx, g.Name(), err)
	}
	return a.groupChanged(q, g, "seek", "resumes at "+to.typed)
}

// lossOfSeek describes the waiting messages that a seek skips, or returns "" if there are none. It also returns
// the offset up to which it has counted them in each shard.
func (a *app) lossOfSeek(cmd *cobra.Command, g *client.Group, to *groupPlace) (loss string, ends map[uint32]uint64) {
	if to.Kind == control.StartEarliest || terminal.SaidYes(cmd) {
		return "", nil
	}
	// A seek in one shard must work while others are down, so a failure only costs the figure.
	ctx, cancel := context.WithTimeout(cmd.Context(), a.Global.Timeout/2)
	defer cancel()
	skipped := "any waiting messages before " + to.typed
	effect := ", which a queue may then delete" // unless the group is temporary
	var options []client.InfoOption
	if to.Kind == control.StartLatest { // no other place gets an exact figure
		options = append(options, client.Counted())
	}
	if info, err := g.Info(ctx, options...); err == nil {
		n, exact := skippedBy(info, to)
		ends = map[uint32]uint64{}
		for _, s := range info.Shards {
			if !to.oneShard || s.Shard == to.shard {
				ends[s.Shard] = s.End
			}
		}
		if info.Config.DeleteAfter > 0 {
			effect = ""
		}
		if n == 0 {
			return "", ends
		}
		skipped = human.Count(int(n), "waiting message")
		if !exact {
			skipped = "up to " + skipped
		}
	}
	return fmt.Sprintf("skips %s of the group %s%s", skipped, g.Name(), effect), ends
}

// skippedBy counts a group's unsettled messages before a place. If it is not exact, n is an upper bound.
func skippedBy(g *client.GroupInfo, to *groupPlace) (n uint64, exact bool) {
	// Oldest is zero also if the broker could not read that message.
	if to.Kind == control.StartAtTime && !g.Oldest.IsZero() && !g.Oldest.Before(to.Time) {
		return 0, true
	}
	for _, s := range g.Shards {
		if to.oneShard && s.Shard != to.shard {
			continue
		}
		waiting := s.Ready + s.Delayed + s.InFlight
		if to.Kind == control.StartAtOffset {
			waiting = min(waiting, to.Offset-min(s.Next, to.Offset))
		}
		n += waiting
	}
	return n, to.Kind == control.StartLatest && g.Exact
}
