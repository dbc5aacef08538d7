// SPDX-License-Identifier: Apache-2.0

// Package replay publishes records from the files of a stopped node or of a standby, the source, to a running
// site, the target. It only reads the source, so that takes no write and runs no schedule or retention.
//
//  1. The plan pairs each log of the source with one of the target, and selects offsets.
//  2. For each shard, the most recent copy among the source's directories is read. Its control entries say
//     which records are deleted or settled.
//  3. A stream or queue gets the records from a named producer, so a repeated run stores none twice. A cache
//     gets the newest record of each key that the target has not changed since. If it is another log than
//     the source, it first skips past the source's versions.
//
// This package is not an API: it changes freely between releases.
package replay

import (
	"context"
	"fmt"
	"slices"

	"margay.dev/client"
	"margay.dev/controlplane"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/promote"
	"margay.dev/wire/control"
)

// Options select the records. At least one of After and Logs must be set.
type Options struct {
	FS   vfs.FS
	Dirs []string // data directories of one cluster's brokers, or a standby's directory
	// Store has the objects of tiered logs. If it is nil, they are in the directories.
	Store tier.Store

	// After is the report of the target's promotion. It limits the run to the records that the promotion lost.
	After *promote.Report
	// Logs has the full names or ids of the source's logs to replay. If it is empty, all are replayed.
	Logs []string
	// Into is the full name of the target's log, if Logs has one entry. It defaults to the source's name.
	Into string
	// Offsets limits the run to a range of one shard, which a repair has deleted from the target.
	Offsets *Offsets
	// DryRun counts the records, and publishes none.
	DryRun bool
}

// Offsets is a range of one shard. To is exclusive.
type Offsets struct {
	Shard    uint32
	From, To uint64
}

// Target is the site that gets the records.
type Target struct {
	Client *client.Client
	REST   *control.Client
}

// Result counts the selected records of one log.
type Result struct {
	Log  string `json:"log"` // the source's name, or else its id
	Into string `json:"into,omitempty"`

	Stored  uint64 `json:"stored"`  // published; in a dry run, to be published
	Present uint64 `json:"present"` // found in the target: by an earlier run, a dedup id or a version
	Changed uint64 `json:"changed"` // keys that the target has changed since
	Settled uint64 `json:"settled"` // messages that all of their groups had settled
	Expired uint64 `json:"expired"` // records whose TTL has ended
	Ticks   uint64 `json:"ticks"`   // left to the target's schedule

	// Problems describe the records that are still missing from the target, and what to do about them.
	Problems []string `json:"problems,omitempty"`
}

func (r *Result) problem(format string, args ...any) {
	r.Problems = append(r.Problems, fmt.Sprintf(format, args...))
}

func (r *Result) empty() bool {
	return r.Stored+r.Present+r.Changed+r.Settled+r.Expired+r.Ticks == 0 && len(r.Problems) == 0
}

// Run replays the selected records. It returns a result for each log that has any, or that the options name.
// A log that fails does not stop the others: its result has the problem. If the results are nil, nothing
// was published.
func Run(ctx context.Context, target Target, o Options) ([]Result, error) {
	src, err := openSource(o.FS, o.Dirs)
	if err != nil {
		return nil, err
	}
	catalog, err := target.catalog(ctx)
	if err != nil {
		return nil, err
	}
	jobs, err := plan(src, &catalog, &o)
	if err != nil {
		return nil, err
	}
	results := []Result{}
	for _, j := range jobs {
		r := &logRun{job: j, client: target.Client, rest: target.REST, o: &o}
		failure := r.run(ctx)
		if err := ctx.Err(); err != nil {
			return append(results, j.result), err
		}
		if failure != nil {
			j.result.problem("%v", failure)
		}
		if !j.result.empty() || len(o.Logs) > 0 {
			results = append(results, j.result)
		}
	}
	return results, nil
}

// catalog returns the target's identity and logs.
func (t Target) catalog(ctx context.Context) (brokerapi.Snapshot, error) {
	head, err := t.REST.CatalogHead(ctx)
	if err != nil {
		return brokerapi.Snapshot{}, err
	}
	export, err := t.REST.ExportCatalog(ctx)
	if err != nil {
		return brokerapi.Snapshot{}, err
	}
	logs, err := controlplane.ExportedLogs(&export)
	return brokerapi.Snapshot{Cluster: head.Cluster, RestoredVersion: head.RestoredVersion, Logs: logs}, err
}

// logRun carries out one job.
type logRun struct {
	*job
	client *client.Client
	rest   *control.Client
	o      *Options
}

func (r *logRun) run(ctx context.Context) error {
	var shards []*shard
	for _, selected := range r.ranges {
		s, err := openShard(ctx, r.source.copies[selected.Shard], selected, r.o.Store)
		if err != nil {
			return fmt.Errorf("shard %d: %w", selected.Shard, err)
		}
		shards = append(shards, s)
	}
	var err error
	switch {
	case len(shards) == 0:
	case r.target == nil:
		if slices.ContainsFunc(shards, (*shard).hasRecords) {
			r.result.problem("%s", r.noTarget)
		}
	case r.target.Keep == control.KeepNewest:
		err = r.putKeys(ctx, shards)
	default:
		for i := 0; i < len(shards) && err == nil; i++ {
			err = r.appendRecords(ctx, shards[i])
		}
	}
	for _, s := range shards {
		for _, p := range s.problems {
			r.result.problem("shard %d: %s", s.Shard, p)
		}
	}
	return err
}

// ownFrom returns the offset from which the target's records are not the source's.
func (r *logRun) ownFrom(s *shard) uint64 {
	switch {
	case !r.continued():
		return 0
	case r.o.After != nil:
		return s.From
	}
	return s.end()
}

// readTarget visits the target's records in one shard from [logRun.ownFrom] on, or else all of its records.
func (r *logRun) readTarget(ctx context.Context, s *shard, oneShard bool, visit func(*client.Record)) error {
	from := client.FromEarliest()
	if oneShard {
		ranges, err := r.client.Offsets(ctx, r.target.FullName())
		if err != nil {
			return err
		}
		from = client.FromOffset(s.Shard, min(r.ownFrom(s), ranges[s.Shard].Latest))
	}
	sub, err := r.client.Subscribe(ctx, r.target.FullName(), from, client.UntilMark(), client.SkipLost(), client.Overflow(client.PolicyCatchUp))
	if err != nil {
		return err
	}
	defer sub.Close()
	for rec, err := range sub.Records(ctx) {
		if err != nil {
			return err
		}
		visit(&rec)
	}
	return nil
}

// maxInFlight bounds the unacknowledged records. The client's buffer bounds their bytes.
const maxInFlight = 4096

// window holds the publishes in flight, oldest first.
type window struct {
	futures []client.Future
	// count gets each outcome. Its error ends the run.
	count func(client.Ack, error) error
}

func (w *window) add(ctx context.Context, f client.Future) error {
	w.futures = append(w.futures, f)
	if len(w.futures) < maxInFlight {
		return nil
	}
	return w.awaitOldest(ctx)
}

func (w *window) awaitOldest(ctx context.Context) error {
	f := w.futures[0]
	w.futures = w.futures[1:]
	return w.count(f.Wait(ctx))
}

// drain counts every outcome, and returns the first error.
func (w *window) drain(ctx context.Context) (first error) {
	for len(w.futures) > 0 {
		if err := w.awaitOldest(ctx); first == nil {
			first = err
		}
	}
	return first
}
