// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// logs manages the logs of one preset and resolves short names.
type logs struct {
	client *Client
	preset string
	control.Logs
}

func (c *Client) logs(preset string) logs { return logs{c, preset, c.http.Logs(preset)} }

func (s logs) ensure(ctx context.Context, spec control.LogSpec) (*control.LogDocument, error) {
	return retrying(ctx, func() (*control.LogDocument, error) { return s.ensureOnce(ctx, spec) })
}

func (s logs) set(ctx context.Context, spec control.LogSpec) (*control.LogDocument, error) {
	t, n, _, err := s.client.place(spec.Name)
	if err != nil {
		return nil, err
	}
	spec.Name = path.Base(spec.Name) // the control plane resolves a Kafka topic's real name
	return retrying(ctx, func() (*control.LogDocument, error) { return pointer(s.Set(ctx, t, n, spec)) })
}

// retrying repeats an idempotent request after transient failures, until ctx ends. An attempt whose outcome
// is unknown may still arrive, so the class of any later error is unknown too.
func retrying(ctx context.Context, request func() (*control.LogDocument, error)) (*control.LogDocument, error) {
	retry := backoff.Backoff{
		Rand: backoff.NewRand(rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))), Base: 50 * time.Millisecond, Cap: 2 * time.Second,
	}
	inDoubt := false
	for {
		d, err := request()
		if err == nil {
			return d, nil
		}
		e := *code.From(err)
		transient := e.Class != code.ClassFatal && e.Code != code.ReadOnly
		if transient && ctx.Err() == nil && wait.Sleep(ctx, max(retry.Next(), e.RetryAfter)) {
			inDoubt = inDoubt || e.Class == code.ClassUnknown
			continue
		}
		if inDoubt {
			return d, e.WithClass(code.ClassUnknown)
		}
		return d, err
	}
}

func (s logs) ensureOnce(ctx context.Context, spec control.LogSpec) (*control.LogDocument, error) {
	d, err := s.create(ctx, spec)
	if err == nil {
		return d, s.differ(&spec, d)
	}
	if !errors.Is(err, code.AlreadyExists) && !errors.Is(err, code.Conflict) {
		return nil, err
	}
	d, getErr := s.get(ctx, spec.Name)
	if getErr != nil {
		return nil, err // a log of another preset has the name, so the create error is more useful
	}
	return d, s.differ(&spec, d)
}

func (s logs) create(ctx context.Context, spec control.LogSpec) (*control.LogDocument, error) {
	t, n, base, err := s.client.place(spec.Name)
	if err != nil {
		return nil, err
	}
	if err := control.CheckNewName(spec.Name, spec.KafkaName); err != nil {
		return nil, code.New(code.BadRequest, "%w", err)
	}
	spec.Name = base
	return pointer(s.Create(ctx, t, n, spec))
}

func (s logs) get(ctx context.Context, name string) (*control.LogDocument, error) {
	t, n, base, err := s.client.place(name)
	if err != nil {
		return nil, err
	}
	return pointer(s.Get(ctx, t, n, base))
}

func (s logs) each(ctx context.Context, yield func(control.LogDocument, error) bool) {
	t, n, _, err := s.client.place("x")
	if err != nil {
		yield(control.LogDocument{}, err)
		return
	}
	for cursor := ""; ; {
		page, err := s.List(ctx, t, n, cursor, 0)
		if err != nil {
			yield(control.LogDocument{}, err)
			return
		}
		for i := range page.Items {
			if !yield(page.Items[i], nil) {
				return
			}
		}
		if cursor = page.Next; cursor == "" {
			return
		}
	}
}

func (s logs) update(ctx context.Context, name string, version uint64, patch control.LogPatch) (*control.LogDocument, error) {
	t, n, base, err := s.client.place(name)
	if err != nil {
		return nil, err
	}
	return pointer(s.Update(ctx, t, n, base, version, patch))
}

func (s logs) remove(ctx context.Context, name string, version uint64) error {
	t, n, base, err := s.client.place(name)
	if err != nil {
		return err
	}
	return s.Delete(ctx, t, n, base, version)
}

func pointer(d control.LogDocument, err error) (*control.LogDocument, error) {
	if err != nil {
		return nil, err
	}
	return &d, nil
}

// differ returns an error that lists the settings of spec that the log does not have.
func (s logs) differ(spec *control.LogSpec, have *control.LogDocument) error {
	var diffs []string
	interval := control.Duration(0)
	if have.FsyncInterval != nil {
		interval = *have.FsyncInterval
	}
	if spec.Shards != nil && !have.HadShards(*spec.Shards) { // a program from before an addition must still start
		diffs = diff(diffs, "shards", spec.Shards, have.Shards)
	}
	diffs = diff(diffs, "replicas", spec.Replicas, have.Replicas)
	diffs = diff(diffs, "ack", spec.Ack, have.Ack)
	diffs = diff(diffs, "min_ack", spec.MinAck, have.MinAck)
	diffs = diff(diffs, "fsync", spec.Fsync, have.Fsync)
	diffs = diff(diffs, "fsync_interval", spec.FsyncInterval, interval)
	diffs = diff(diffs, "storage", spec.Storage, have.Storage)
	diffs = diff(diffs, "keep", spec.Keep, have.Keep)
	diffs = diff(diffs, "max_keys", spec.MaxKeys, have.MaxKeys)
	diffs = diff(diffs, "ttl", spec.TTL, have.TTL)
	diffs = diff(diffs, "tombstone_retention", spec.TombstoneRetention, have.TombstoneRetention)
	diffs = diff(diffs, "max_age", spec.MaxAge, have.MaxAge)
	diffs = diff(diffs, "max_bytes", spec.MaxBytes, have.MaxBytes)
	diffs = diff(diffs, "on_full", spec.OnFull, have.OnFull)
	diffs = diff(diffs, "dedup_window", spec.DedupWindow, have.DedupWindow)
	diffs = diff(diffs, "max_dedup_ids", spec.MaxDedupIDs, have.MaxDedupIDs)
	diffs = diff(diffs, "segment_bytes", spec.SegmentBytes, have.SegmentBytes)
	diffs = diff(diffs, "segment_age", spec.SegmentAge, have.SegmentAge)
	if have.FirstShards != 1 || spec.Shards != nil && *spec.Shards > 1 { // otherwise it may have changed with the added shards
		diffs = diff(diffs, "partitioner", spec.Partitioner, cmp.Or(have.Partitioner, control.PartitionerXXH64))
	}
	diffs = diff(diffs, "kafka_name", spec.KafkaName, have.KafkaName)
	diffs = diff(diffs, "compaction_lag", spec.CompactionLag, have.CompactionLag)
	diffs = diff(diffs, "max_compaction_lag", spec.MaxCompactionLag, have.MaxCompactionLag)
	diffs = diff(diffs, "append_timestamps", spec.AppendTimestamps, have.AppendTimestamps)
	diffs = diff(diffs, "kafka_configs", spec.KafkaConfigs, have.KafkaConfigs)
	diffs = diff(diffs, "import_source", spec.ImportSource, have.ImportSource)
	diffs = diff(diffs, "unmatched", spec.Unmatched, cmp.Or(have.Unmatched, control.UnmatchedKeep))
	diffs = diff(diffs, "tiered", spec.Tiered, have.Tiered)
	diffs = diff(diffs, "local_max_age", spec.LocalMaxAge, have.LocalMaxAge)
	diffs = diff(diffs, "local_max_bytes", spec.LocalMaxBytes, have.LocalMaxBytes)
	if len(diffs) == 0 {
		return nil
	}
	return code.New(code.Conflict, "%s %s exists with other settings: %s", s.preset, spec.Name, strings.Join(diffs, ", "))
}

func diff[T comparable](to []string, name string, want *T, have T) []string {
	if want == nil || *want == have {
		return to
	}
	return append(to, fmt.Sprintf("%s is %v, asked %v", name, have, *want))
}
