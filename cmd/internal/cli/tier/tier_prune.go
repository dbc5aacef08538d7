// SPDX-License-Identifier: Apache-2.0

package tier

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func (a *app) tierPruneCommand() *cobra.Command {
	var req control.TierPruneRequest
	prune := &cobra.Command{
		Use:   "prune [LOG-ID...]",
		Short: "List or remove the objects in the store that no stream uses",
		Long: `Without --yes, the command only lists the unused objects of the given logs, or of the whole store.

  duplicate  A second copy of a segment, such as a former leader's upload that arrived late, or an
             unused object without a record of its own, such as the skip of a restore.
  stray      Records that their stream has lost by a forced promotion, a repair or a restore.
  unlisted   Objects of a stream or shard that is not in the catalog.

--yes removes the duplicates. The others may hold the only copy of their records, which "margay tier
recover" brings back, so they also need --accept-loss. Unlisted objects stay while a broker is down or has
files of their log, and duplicates while a replica of their shard is down or behind. Shards without a
leader are skipped. The command can be repeated.`,
		Example:     command.Examples("tier prune", "", "--yes", "6529312f73a617864d64667c349e9603 --yes --accept-loss"),
		Args:        cobra.ArbitraryArgs,
		Annotations: command.Writes(),
		PreRun: func(cmd *cobra.Command, args []string) {
			if len(args) > 0 { // only a nil list selects the whole store
				req.Logs = args
			}
			a.Global.AllowMoreTime(cmd)
		},
	}
	prune.Flags().BoolVar(&req.Remove, "yes", false, "remove the duplicates")
	prune.Flags().BoolVar(&req.AcceptLoss, "accept-loss", false, "with --yes, also remove stray and unlisted objects permanently")
	return a.Conn.OnCluster(prune, func(ctx context.Context, c connect.Call) error {
		result, err := pruneAll(ctx, c.Client, req)
		if err != nil {
			return err
		}
		return a.printPruned(result, req)
	})
}

// pruneAll repeats a request while that removes further objects, and adds up the results.
func pruneAll(ctx context.Context, c *control.Client, req control.TierPruneRequest) (sum control.TierPrune, _ error) {
	for {
		result, err := c.PruneTier(ctx, req)
		if err != nil {
			return sum, err
		}
		var removed int64
		for _, l := range result.Leftovers {
			removed += l.Removed
			i := slices.IndexFunc(sum.Leftovers, func(was control.TierLeftover) bool { return was.LogID == l.LogID && was.Kind == l.Kind })
			if i < 0 {
				sum.Leftovers = append(sum.Leftovers, l)
				continue
			}
			sum.Leftovers[i].Removed += l.Removed
			sum.Leftovers[i].Kept = l.Kept
		}
		sum.More = result.More
		if !result.More || removed == 0 {
			return sum, nil
		}
	}
}

// printPruned fails if objects remain that req was to remove.
func (a *app) printPruned(result control.TierPrune, req control.TierPruneRequest) error {
	if len(result.Leftovers) == 0 && a.Format() == output.Text {
		return a.Line("no unused objects")
	}
	var unremoved int64
	for _, l := range result.Leftovers {
		selected := req.Remove && (req.AcceptLoss || l.Kind == control.LeftoverDuplicate)
		if selected && (l.Kept != "" || result.More) {
			unremoved += l.Objects - l.Removed
		}
		raw := fmt.Sprintf("%s\t%s\t%d\t%d\t%d", l.LogID, l.Kind, l.Objects, l.Bytes, l.Removed)
		if err := a.PrintOutcome(l, raw, leftoverText(l, selected)); err != nil {
			return err
		}
	}
	if unremoved > 0 {
		return code.New(code.Conflict, "prune the store: %s could not be removed", human.Count(int(unremoved), "object"))
	}
	if result.More {
		a.Warn("further logs have unused objects: remove these first, or name the logs")
	}
	return nil
}

func leftoverText(l control.TierLeftover, selected bool) string {
	log := l.LogID
	if l.Log != "" {
		log += " (" + l.Log + ")"
	}
	text := fmt.Sprintf("%s: %s, %s; ", log, human.Count(int(l.Objects), l.Kind+" object"), human.RoundSize(l.Bytes))
	switch {
	case l.Kept != "":
		return text + fmt.Sprintf("%d kept, because %s", l.Objects-l.Removed, l.Kept)
	case selected:
		return text + fmt.Sprintf("%d removed", l.Removed)
	case l.Kind == control.LeftoverDuplicate:
		return text + "to remove, add --yes"
	}
	return text + "perhaps the only copy: see `margay tier recover`, or remove with --yes --accept-loss"
}
