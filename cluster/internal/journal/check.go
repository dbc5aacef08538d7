// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"margay.dev/client"
	"margay.dev/cluster/internal/history"
	"margay.dev/cluster/internal/history/cache"
	"margay.dev/cluster/internal/workload"
)

// Check reads the final state of every log in the history, and returns the violations.
func (j *Journal) Check(ctx context.Context, c *client.Client) (found []error) {
	for _, log := range slices.Sorted(maps.Keys(j.events)) {
		check := j.checkRecords
		switch op := j.events[log][0].Op; {
		case cacheOps[op] != 0:
			check = j.checkCache
		case isLockOp(op):
			check = j.checkLocks
		}
		violations, err := check(ctx, c, log)
		if found = append(found, violations...); err != nil {
			found = append(found, fmt.Errorf("read the final state of %s: %w", log, err))
		}
	}
	return found
}

// digest does not distinguish a missing key or value from an empty one, because a history cannot.
func digest(key, value string) history.Digest { return history.Sum([]byte(key), []byte(value)) }

// checkRecords compares the publishes to a stream or queue with its contents.
func (j *Journal) checkRecords(ctx context.Context, c *client.Client, log string) ([]error, error) {
	var h history.Recorder
	stored := map[history.Digest][]history.Record{} // every copy of each
	var deleted int64
	ends, err := workload.ReadAll(ctx, c, log, func(rec *client.Record) {
		r := history.Record{
			Shard: history.Shard{Log: log, Number: rec.Shard}, Offset: rec.Offset,
			Key: string(rec.Key), Digest: digest(string(rec.Key), string(rec.Value)),
		}
		stored[r.Digest] = append(stored[r.Digest], r)
		h.Read("audit", r)
		deleted--
	})
	if err != nil {
		return nil, err
	}
	h.Filtered("audit")
	for _, e := range ends {
		deleted += int64(e.Latest)
	}
	ids := map[*call]history.ID{}
	var missing, duplicates []error
	for _, e := range j.events[log] {
		if e.Op != publish {
			continue
		}
		sum := digest(e.Key, *e.Value)
		var r history.Record
		copies, ok := stored[sum]
		if ok {
			r = copies[0]
		}
		if !e.end && len(copies) > 1 {
			duplicates = append(duplicates, duplicateError(e.call, copies))
		}
		switch {
		case !e.end:
			ids[e.call] = h.Begin(history.Attempt{Client: e.String(), Op: publish, Key: e.Key, Digest: sum})
		case e.outcome == history.Acked && !ok:
			missing = append(missing, fmt.Errorf("S2 lost: %v succeeded, but %s does not hold its record", e.call, log))
		default:
			h.End(ids[e.call], history.Answer{Outcome: e.outcome, Shard: r.Shard, Offset: r.Offset})
		}
	}
	if int64(len(missing)) <= deleted { // retention, TTLs or settlement can account for them
		missing = nil
	}
	// The checker knows values only by their digests, so its report of a duplicate is replaced.
	others := slices.DeleteFunc(h.Check(), func(v history.Violation) bool { return v.Kind == history.Twice })
	return slices.Concat(missing, duplicates, workload.Errors(others), j.checkProcessing(log)), nil
}

// duplicateError describes a publish that is stored more than once.
func duplicateError(c *call, copies []history.Record) error {
	const listed = 8
	var positions []string
	for _, r := range copies[:min(len(copies), listed)] {
		positions = append(positions, fmt.Sprintf("%d/%d", r.Shard.Number, r.Offset))
	}
	if len(copies) > listed {
		positions = append(positions, "...")
	}
	what := fmt.Sprintf("%.80q", *c.Value)
	if c.Key != "" {
		what += fmt.Sprintf(" with key %.80q", c.Key)
	}
	return fmt.Errorf("stored %d times: %s of %s, at %s (shard/offset), by %v; "+
		"every retry must have the same dedup id or Idempotency-Key, within the log's dedup window",
		len(copies), what, c.Log, strings.Join(positions, ", "), c)
}

// checkProcessing requires that an application that processes a log's records does so exactly once.
func (j *Journal) checkProcessing(log string) (found []error) {
	if !slices.ContainsFunc(j.events[log], func(e event) bool { return e.Op == process }) {
		return nil
	}
	done, maybe := map[record]*call{}, map[record]bool{}
	for _, e := range j.events[log] {
		if e.end || e.Op != process || e.outcome == history.Refused {
			continue
		}
		r := e.record()
		maybe[r] = true
		switch w := j.writers[r]; {
		case w == nil || w.outcome == history.Refused:
			found = append(found, fmt.Errorf("never published: %v processed %.80q of %s", e.call, r.value, log))
		case e.outcome != history.Acked:
		case done[r] != nil:
			found = append(found, fmt.Errorf("processed twice: %.80q of %s, by %v and %v", r.value, log, done[r], e.call))
		default:
			done[r] = e.call
		}
	}
	for _, e := range j.events[log] {
		if e.end && e.Op == publish && e.outcome == history.Acked && !maybe[e.record()] {
			found = append(found, fmt.Errorf("never processed: %.80q of %s, published by %v", *e.Value, log, e.call))
		}
	}
	return found
}

// checkCache requires each key's operations, followed by a final get, to be linearizable.
func (j *Journal) checkCache(ctx context.Context, c *client.Client, log string) (found []error, _ error) {
	keys := map[string]*cache.Recorder{} // checked separately, because their shards are not recorded
	ids := map[*call]cache.ID{}
	for _, e := range j.events[log] {
		if keys[e.Key] == nil {
			keys[e.Key] = &cache.Recorder{}
		}
		if r := e.result; e.end {
			keys[e.Key].End(ids[e.call], cache.Answer{Outcome: e.outcome, Version: orZero(r.Version), Got: orZero(r.Value), Sum: orZero(r.Sum)})
			continue
		}
		ids[e.call] = keys[e.Key].Begin(cache.Attempt{
			Client: e.String(), Op: cacheOps[e.Op], Key: e.Key, Value: orZero(e.Value), Delta: orZero(e.Delta), If: e.If,
		})
	}
	final := map[string]client.Entry{}
	for e, err := range c.Cache(log).List(ctx) {
		if err != nil {
			return nil, err
		}
		final[e.Key] = e
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		h, e := keys[key], final[key]
		id := h.Begin(cache.Attempt{Client: "audit", Op: cache.Get, Key: key})
		h.End(id, cache.Answer{Outcome: history.Acked, Version: e.Version, Got: string(e.Value)})
		found = append(found, workload.Errors(h.Check())...)
	}
	return found, nil
}

func orZero[T any](p *T) (v T) {
	if p != nil {
		return *p
	}
	return v
}
