// SPDX-License-Identifier: Apache-2.0

package replay

import (
	"context"
	"fmt"
	"slices"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// skipWait bounds the wait for the target's shards to skip.
	skipWait = time.Minute
	// skipPoll is the time between two looks at their offsets.
	skipPoll = 100 * time.Millisecond
)

// skipVersions makes every shard of the target continue after every version of the source. A version is an offset,
// so a new log would use the source's again, and a client's stale compare-and-set could succeed. A key may change
// its shard, so one bound serves for all.
//
// The catalog stores the skip, so it outlasts a crash of the target, and a repeated run does not skip again.
func (r *logRun) skipVersions(ctx context.Context, shards []*shard) error {
	if r.continued() || r.o.DryRun { // a promotion has skipped already, and a repair frees no offset
		return nil
	}
	var highest uint64
	if r.source.settings != nil { // a copy may end before the skip of its log's restore
		highest = r.source.settings.SkipTo
	}
	for _, s := range shards {
		highest = max(highest, s.end())
	}
	t := r.target
	_, err := r.rest.Logs(t.Preset).Update(ctx, t.Tenant, t.Namespace, t.Name, 0, control.LogPatch{SkipPast: &highest})
	if err == nil {
		err = r.awaitOffsetsAbove(ctx, highest)
	}
	if err != nil {
		return fmt.Errorf("skip past the source's versions: %w", err)
	}
	return nil
}

// awaitOffsetsAbove waits until every shard of the target ends after an offset. The control plane waits only briefly
// for a broker, and one that lacks the change would still give a key a low version.
func (r *logRun) awaitOffsetsAbove(ctx context.Context, offset uint64) error {
	ctx, cancel := context.WithTimeout(ctx, skipWait)
	defer cancel()
	for {
		all, err := r.client.Offsets(ctx, r.target.FullName())
		if err != nil {
			return err
		}
		behind := slices.IndexFunc(all, func(o client.Offsets) bool { return o.Latest <= offset })
		if behind < 0 {
			return nil
		}
		if !wait.Sleep(ctx, skipPoll) {
			return fmt.Errorf("shard %d has not skipped: %w", behind, ctx.Err())
		}
	}
}
