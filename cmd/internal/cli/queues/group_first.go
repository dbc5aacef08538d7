// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire"
	"margay.dev/wire/control"
)

const firstGroupHelp = `If a queue's first permanent group would skip waiting messages, the queue may delete them. The command
then asks in a terminal, and otherwise needs --yes. What a temporary or filtered group skips is kept.`

// consentToStart must precede the creation of a group. It limits cfg.From to the messages that it has counted, and
// has a timeout of its own.
func (a *app) consentToStart(cmd *cobra.Command, q *queued, cfg *client.GroupConfig, from *groupPlace) error {
	keepsSkipped := cfg.DeleteAfter > 0 || cfg.Filter != nil
	if keepsSkipped || from.Kind == control.StartEarliest || terminal.SaidYes(cmd) {
		return nil
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), a.Global.Timeout)
	defer cancel()
	info, err := q.c.Info(ctx, q.full)
	if err != nil {
		return q.about(err)
	}
	if info.Keep != wire.KeepUnsettled { // the log keeps what a group skips
		return nil
	}
	loss, ends, err := q.lossOfFirstGroup(ctx, from)
	if err != nil {
		return q.about(err)
	}
	cfg.From = from.asCounted(ends)
	return a.consentToSkip(cmd, q, info, loss)
}

// consentToSkip asks for consent to a loss in the log that counted describes. It fails if another log has taken that
// name meanwhile, because the counted offsets would skip other messages there.
func (a *app) consentToSkip(cmd *cobra.Command, q *queued, counted *client.Info, loss string) error {
	return a.WithConsent(cmd, loss, func() error {
		ctx, cancel := context.WithTimeout(cmd.Context(), a.Global.Timeout)
		defer cancel()
		current, err := q.c.Info(ctx, q.full)
		if err != nil {
			return q.about(err)
		}
		if current.ID != counted.ID {
			return &exit.Error{
				Err:  fmt.Errorf("%s was deleted and created again after its messages were counted", q.name),
				Code: exit.Refused, Data: "nothing was changed", Do: "run the command again",
			}
		}
		return nil
	})
}

// lossOfFirstGroup describes the messages before a place that no permanent group has yet, or returns "". It also
// returns the offset up to which it has counted them in each shard.
func (q *queued) lossOfFirstGroup(ctx context.Context, from *groupPlace) (loss string, ends map[uint32]uint64, _ error) {
	groups, err := q.Groups(ctx)
	if err != nil || slices.ContainsFunc(groups, func(g *client.GroupInfo) bool { return g.Config.DeleteAfter <= 0 }) {
		return "", nil, err
	}
	waiting, err := q.PreparePurge(ctx) // it only counts
	if err != nil {
		return "", nil, err
	}
	ends = map[uint32]uint64{}
	for _, s := range waiting.Shards {
		ends[s.Shard] = s.Latest
	}
	n := waiting.Messages
	if from.Kind == control.StartAtOffset {
		n = min(n, from.Offset)
	}
	if n == 0 || (from.Kind == control.StartAtTime && !q.mayHoldOlder(ctx, from.Time)) {
		return "", ends, nil
	}
	skipped := human.Count(int(n), "waiting message")
	if !waiting.Exact || from.Kind != control.StartLatest {
		skipped = "up to " + skipped
	}
	return fmt.Sprintf("skips %s of %s, which the queue may then delete", skipped, q.name), ends, nil
}

// mayHoldOlder reports whether a shard's first message precedes a time, or cannot be read.
func (q *queued) mayHoldOlder(ctx context.Context, than time.Time) bool {
	var laterShards []client.FindOption
	for {
		first, err := q.Peek(ctx, 1, laterShards...)
		switch {
		case err != nil:
			return true
		case len(first) == 0:
			return false
		case first[0].AppendTime.Before(than):
			return true
		}
		laterShards = []client.FindOption{client.AfterMessage(client.MessageID{Shard: first[0].Shard, Offset: math.MaxInt64})}
	}
}
