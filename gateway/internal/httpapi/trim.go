// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const trimOperation = "trim-records"

type trimInput struct {
	LogPath
	Before string   `query:"before" required:"true" example:"-7d" doc:"The first record to keep: latest, an offset, an RFC 3339 time, an age such as -7d, or a list of SHARD/OFFSET"`
	Shards []uint32 `query:"shard,explode" doc:"Trim only these shards"`
	DryRun bool     `query:"dry_run" doc:"Delete nothing, and report what would be deleted. With a time, this also needs the subscribe grant"`
}

type trimResult struct {
	Deleted uint64 `json:"deleted" doc:"Offsets that were readable, and no longer are"`
	Kept    uint64 `json:"kept" doc:"Offsets that remain in the selected shards, except those that a repair has left empty"`
	Before  string `json:"before" doc:"The first offset of each shard as SHARD/OFFSET. After a dry run, pass it as before to delete exactly those records"`
}

// shardTrim is the trim of one shard.
type shardTrim struct {
	client.Offsets
	holes  client.Holes
	before control.Start
	start  uint64 // the first offset afterwards
}

func (g *Gateway) registerTrim() {
	register(g, operation{
		id: trimOperation, route: "POST /streams/{name}/trim", tag: "records", needs: token.Manage, manages: true,
		summary:     "Trim a stream: delete the records before an offset or a time",
		description: "This cannot be undone. If the error's class is unknown, some shards may have been trimmed.",
		returns:     bodies{jsonType: trimResult{}},
	}, trim)
}

func trim(ctx context.Context, c *call, in *trimInput) error {
	result, err := in.run(ctx, c)
	if err != nil {
		return err
	}
	return c.ok(result)
}

func (in *trimInput) run(ctx context.Context, c *call) (result trimResult, _ error) {
	trims, err := in.plan(ctx, c)
	if err != nil {
		return result, err
	}
	if in.DryRun {
		err = eachOf(ctx, trims, func(ctx context.Context, t *shardTrim) error {
			sc := scan{search: &search{client: c.session.client, log: c.log}, Offsets: t.Offsets}
			at, err := sc.resolve(ctx, t.before)
			t.start = max(at, t.Earliest)
			return err
		})
	} else {
		err = applyTrims(ctx, c, trims)
	}
	if err != nil {
		return result, err
	}
	starts := make([]string, len(trims))
	for i, t := range trims {
		result.Deleted += t.holes.Records(t.Offsets, t.Earliest, t.start)
		result.Kept += t.holes.Records(t.Offsets, t.start, t.Latest)
		starts[i] = fmt.Sprintf("%d/%d", t.Shard, t.start)
	}
	result.Before = strings.Join(starts, ",")
	return result, nil
}

// applyTrims trims the shards, and sets their starts. The trims are in order of shard, and either all have the
// same time or each has an offset.
func applyTrims(ctx context.Context, c *call, trims []*shardTrim) error {
	offsets := map[uint32]uint64{}
	for _, t := range trims {
		offsets[t.Shard] = t.before.Offset
	}
	point := client.TrimBeforeOffsets(offsets)
	if before := trims[0].before; before.Kind == control.StartAtTime {
		point = client.TrimBeforeTime(before.Time, slices.Sorted(maps.Keys(offsets))...)
	}
	done, err := c.session.client.Trim(ctx, c.log, point)
	if err != nil {
		return err
	}
	for i, t := range trims {
		t.start = done[i].Earliest
	}
	return nil
}

// plan checks the whole request before any shard is trimmed.
func (in *trimInput) plan(ctx context.Context, c *call) ([]*shardTrim, error) {
	before, err := control.ParseStart(in.Before, time.Now().UTC())
	shards, offsets := in.Shards, map[uint32]uint64{}
	switch {
	case err != nil && strings.Contains(in.Before, "/") && len(in.Shards) == 0:
		for text := range strings.SplitSeq(in.Before, ",") {
			id, err := client.ParseMessageID(text)
			if err != nil || !strings.Contains(text, "/") || slices.Contains(shards, id.Shard) {
				return nil, badRequest("before: %.40q: want SHARD/OFFSET, once for each shard", text)
			}
			shards, offsets[id.Shard] = append(shards, id.Shard), id.Offset
		}
	case err != nil:
		return nil, badRequest("before: %w", err)
	case before.Kind == control.StartEarliest:
		return nil, badRequest("before: there are no records before the earliest one")
	case before.Kind == control.StartAtTime: // the brokers check it too, but a dry run sends them no trim
		if err := control.CheckPast(before.Time, time.Now()); err != nil {
			return nil, err
		}
	}
	ranges, err := shardRanges(ctx, c.session.client, c.log, shards)
	if err != nil {
		return nil, err
	}
	if before.Kind == control.StartAtOffset && len(ranges) > 1 {
		return nil, badRequest("before: an offset needs exactly one shard, because each shard has its own offsets")
	}
	holes, err := c.session.client.Holes(ctx, c.log, ranges)
	if err != nil {
		return nil, err
	}
	trims := make([]*shardTrim, len(ranges))
	for i, r := range ranges {
		t := &shardTrim{Offsets: r, holes: holes, before: before}
		if offset, listed := offsets[r.Shard]; listed {
			t.before = control.Start{Kind: control.StartAtOffset, Offset: offset}
		} else if before.Kind == control.StartLatest {
			t.before = control.Start{Kind: control.StartAtOffset, Offset: r.Latest}
		}
		if t.before.Offset > r.Latest {
			return nil, badRequest("before: shard %d ends at offset %d; use latest to delete all records", r.Shard, r.Latest)
		}
		trims[i] = t
	}
	return trims, nil
}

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
