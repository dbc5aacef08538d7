// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"errors"
	"fmt"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/workload"
	"margay.dev/wire/control"
)

const (
	// replayedLog is the stream that is read from its start during every round. It has no retention.
	replayedLog = "chaos-" + control.PresetStream
	tierPoll    = 200 * time.Millisecond
)

// tierKinds returns the faults that need [Config.Tiered]. Live clients must not notice any of them.
func tierKinds() []kind {
	serves := target.awaitProgress
	return []kind{
		{name: "store-hang", inject: onBucket(bucketHung, "requests hang"), await: serves, overlaps: true, tier: true},
		{name: "store-fail", inject: onBucket(bucketFailing, "requests fail"), await: serves, overlaps: true, tier: true},
		{name: "store-throttle", inject: onBucket(bucketThrottled, "requests are slow or refused"), await: serves, overlaps: true, tier: true},
		{name: "store-drop", inject: onBucket(bucketDropping, "uploads are confirmed and dropped"), await: serves, overlaps: true, tier: true},
		{name: "store-lose", inject: target.loseObjects, await: serves, overlaps: true, tier: true},
	}
}

func onBucket(f bucketFault, detail string) func(target, context.Context) (string, error) {
	return func(t target, _ context.Context) (string, error) {
		t.run.bucket.set(f)
		return detail, nil
	}
}

func (r *run) claimBucket(ctx context.Context) error {
	if err := r.bucket.store.Create(); err != nil {
		return err
	}
	_, err := r.cluster.Control().ClaimTier(ctx, control.TierClaimRequest{})
	return err
}

// tierStreams tiers the built-in streams while their clients run. They keep two segments on the disks.
func (r *run) tierStreams(ctx context.Context) error {
	const tenant, namespace = control.DefaultTenant, control.DefaultNamespace
	streams := r.cluster.Control().Logs(control.PresetStream)
	patch := control.LogPatch{Tiered: new(true), SegmentBytes: new(int64(segmentBytes)), LocalMaxBytes: new(int64(2 * segmentBytes))}
	for _, name := range r.load.builtIn {
		log, err := streams.Get(ctx, tenant, namespace, name)
		switch {
		case errors.Is(err, client.ErrNotFound), name == visitedLog: // a cache, a queue, or a stream that is read by key
		case err != nil:
			return err
		case log.Keep == control.KeepAll:
			if _, err := streams.Update(ctx, tenant, namespace, name, 0, patch); err != nil {
				return err
			}
		}
	}
	return nil
}

// startReplay reads a tiered stream from its start while a round's faults last, and checks the result
// once the cluster has recovered.
func (r *run) startReplay(ctx context.Context) {
	if !r.cfg.replays() {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	r.stopReplay = cancel
	result := make(chan error, 1)
	r.replaying.Go(func() { result <- r.replay(ctx) })
	r.after = append(r.after, func(context.Context) error {
		defer cancel()
		select {
		case err := <-result:
			return err
		case <-time.After(patience):
			return fmt.Errorf("a replay of %s did not end", replayedLog)
		}
	})
}

// replay begins again after a retryable error, which a fault may cause.
func (r *run) replay(ctx context.Context) error {
	for {
		var skipped error
		next := map[uint32]uint64{}
		_, err := workload.ReadAll(ctx, r.load.client, replayedLog, func(rec *client.Record) {
			if rec.Offset != next[rec.Shard] && skipped == nil {
				skipped = fmt.Errorf("a replay of %s/%d got offset %d instead of %d", replayedLog, rec.Shard, rec.Offset, next[rec.Shard])
			}
			next[rec.Shard] = rec.Offset + 1
		})
		switch {
		case skipped != nil || err == nil:
			return skipped
		case ctx.Err() != nil || client.AsError(err).Class == client.Fatal:
			return fmt.Errorf("replay %s: %w", replayedLog, err)
		}
		time.Sleep(tierPoll)
	}
}

func (r *run) endReplay() {
	if r.stopReplay != nil {
		r.stopReplay()
	}
	r.replaying.Wait()
}

// awaitUploads fails unless the uploads have caught up after the faults.
func (r *run) awaitUploads(ctx context.Context) error {
	if !r.cfg.replays() {
		return nil
	}
	for start := time.Now(); ; time.Sleep(tierPoll) {
		s, err := r.cluster.Control().Status(ctx)
		if err == nil && s.Tier != nil && s.Tier.RemoteBytes > 0 && s.Tier.BacklogBytes == 0 {
			return nil
		}
		if time.Since(start) > patience {
			return errors.Join(fmt.Errorf("the uploads do not catch up: %+v", s.Tier), err)
		}
	}
}

// replays reports whether the run has a tiered replayedLog.
func (c *Config) replays() bool {
	return c.Tiered && (c.Workload == control.PresetStream || c.Workload == Mixed)
}
