// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"margay.dev/wire/token"
)

const purgeOperation = "purge-messages"

type purgeInput struct {
	LogPath
	Before string `query:"before" doc:"The before of a dry run. Later messages then stay, so the request is safe to repeat"`
	DryRun bool   `query:"dry_run" doc:"Delete nothing, and report what would be deleted"`
}

type purgeResult struct {
	Count           *uint64 `json:"count,omitempty" doc:"Messages that were unsettled, dead or unmatched, each counted once. Absent if the request has before"`
	CountIsEstimate bool    `json:"count_is_estimate,omitempty" doc:"The brokers could not count exactly"`
	Before          string  `json:"before" doc:"The first offset to keep in each shard, as SHARD/OFFSET"`
}

func (g *Gateway) registerPurge() {
	register(g, operation{
		id: purgeOperation, route: "POST /queues/{name}/purge", tag: "messages", needs: token.Manage, manages: true,
		summary:     "Purge a queue: delete all its messages",
		description: "This cannot be undone. Groups and schedules stay. If the error's class is unknown, some shards may have been purged.",
		returns:     bodies{jsonType: purgeResult{}},
	}, purge)
}

func purge(ctx context.Context, c *call, in *purgeInput) error {
	if in.Before != "" && !strings.Contains(in.Before, "/") {
		return badRequest("before %.40q: want the before of a dry run", in.Before)
	}
	plan, err := c.session.queue(c.log).PreparePurge(ctx)
	if err != nil {
		return err
	}
	ends := make([]string, len(plan.Shards)) // rather than latest, so that only counted messages are deleted
	for i, s := range plan.Shards {
		ends[i] = fmt.Sprintf("%d/%d", s.Shard, s.Latest)
	}
	all := trimInput{Before: cmp.Or(in.Before, strings.Join(ends, ",")), DryRun: in.DryRun}
	trimmed, err := all.run(ctx, c)
	if err != nil {
		return err
	}
	result := purgeResult{Before: trimmed.Before}
	if in.Before == "" { // otherwise the count includes later messages
		result.Count, result.CountIsEstimate = &plan.Messages, !plan.Exact
	}
	return c.ok(result)
}
