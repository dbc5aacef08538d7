// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"margay.dev/bench/internal/node"
	"margay.dev/bench/internal/proc"
	"margay.dev/client"
	"margay.dev/cluster/local"
	margay "margay.dev/node"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	tieredLog, plainLog = "tiered", "plain"
	tierRecord          = 1024 // bytes of a replayed record
	tierPatience        = 5 * time.Minute
)

// tierSettings returns the store that the settings name, and the settings for the brokers. Without a
// tier.url, the store is a directory in dir. A run uses a prefix of its own, which it empties at its end.
func tierSettings(settings []string, dir string) (store margay.Tier, all []string) {
	store.URL = "file://" + dir
	fields := map[string]*string{
		"tier.url": &store.URL, "tier.endpoint": &store.Endpoint, "tier.region": &store.Region, "tier.ca": &store.CA,
		"tier.access_key_id": &store.AccessKeyID, "tier.secret_access_key": &store.SecretAccessKey, "tier.credentials_file": &store.CredentialsFile,
	}
	for _, s := range settings {
		if key, value, _ := strings.Cut(s, "="); fields[key] != nil {
			*fields[key] = value
		}
	}
	store.URL += "/bench-" + strings.ToLower(rand.Text())
	return store, append(slices.Clone(settings), "tier.url="+store.URL)
}

// tiering is a cluster with a store, and a tiered and a plain stream.
type tiering struct {
	*bench
	store        tier.Store
	node         *node.Node
	client       *client.Client
	log          control.LogDocument // the tiered one
	segmentBytes int64
	localBytes   int64 // what both streams keep on the disks
}

// withTier claims the store, and calls measure.
func (b *bench) withTier(measure func(*tiering, context.Context) (any, error)) func(context.Context) (any, error) {
	return func(ctx context.Context) (_ any, err error) {
		t := &tiering{bench: b, segmentBytes: int64(b.mebibytes) << 20 / 64}
		t.localBytes = 2 * t.segmentBytes
		if dir, ok := strings.CutPrefix(b.tier.URL, "file://"); ok {
			if err := os.MkdirAll(dir, 0o700); err != nil {
				return nil, err
			}
		}
		if t.store, err = b.tier.Open(vfs.OS()); err != nil {
			return nil, err
		}
		if _, err := b.Control().ClaimTier(ctx, control.TierClaimRequest{}); err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, t.emptyStore(ctx)) }()
		if t.log, err = t.createStream(ctx, control.LogSpec{Name: tieredLog, Tiered: new(true), LocalMaxBytes: &t.localBytes}); err != nil {
			return nil, err
		}
		if t.node, err = node.New(b.Context()); err != nil {
			return nil, err
		}
		defer t.node.Close()
		if t.client, err = b.connect(ctx); err != nil {
			return nil, err
		}
		defer t.client.Close()
		return measure(t, ctx)
	}
}

func (t *tiering) createStream(ctx context.Context, spec control.LogSpec) (control.LogDocument, error) {
	spec.Replicas, spec.SegmentBytes = new(3), &t.segmentBytes
	log, err := t.Control().Logs(control.PresetStream).Create(ctx, control.DefaultTenant, control.DefaultNamespace, spec)
	if err != nil {
		return log, err
	}
	return log, t.Settle(ctx, spec.Name)
}

func (t *tiering) emptyStore(ctx context.Context) error {
	if closer, ok := t.store.(io.Closer); ok {
		defer closer.Close() //nolint:errcheck // it only closes idle connections
	}
	objects, err := t.store.List(ctx, t.log.ID+"/")
	for _, o := range objects {
		err = errors.Join(err, t.store.Delete(ctx, o.Name))
	}
	return errors.Join(err, t.store.Delete(ctx, tier.OwnerName))
}

// publish publishes records of a size until their values have the given bytes, with 2,000 in flight.
func (t *tiering) publish(ctx context.Context, log string, size int, bytes int64) error {
	p := t.client.Publisher(log)
	record := client.Record{Value: make([]byte, size)}
	inFlight := make([]client.Future, 2000)
	for n := range int(bytes) / size {
		slot := &inFlight[n%len(inFlight)]
		if n >= len(inFlight) {
			if _, err := slot.Wait(ctx); err != nil {
				return fmt.Errorf("publish to %s: %w", log, err)
			}
		}
		*slot = p.PublishAsync(ctx, record)
	}
	return p.Close(ctx)
}

func (t *tiering) leader(ctx context.Context) (local.Process, error) {
	shards, err := t.Await(ctx, tieredLog, local.Online)
	if err != nil {
		return local.Process{}, err
	}
	return t.Process(shards[0].Leader)
}

func poll(ctx context.Context, what string, done func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, tierPatience)
	defer cancel()
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		if !wait.Sleep(ctx, 20*time.Millisecond) {
			return fmt.Errorf("wait for %s: %w", what, ctx.Err())
		}
	}
}

func (t *tiering) awaitUploads(ctx context.Context, leader local.Process) error {
	return poll(ctx, "the uploads", func() (bool, error) {
		metrics, err := t.node.MetricsAt(ctx, leader.HTTP)
		return metrics["margay_tier_remote_bytes"] > 0 && metrics["margay_tier_backlog_bytes"] == 0, err
	})
}

// filesBytes returns the size of a broker's copy of the tiered stream.
func (t *tiering) filesBytes(broker string) (sum int64, _ error) {
	files, err := os.ReadDir(t.ShardDir(broker, t.log, 0))
	for _, f := range files {
		if info, err := f.Info(); err == nil { // otherwise it was just deleted
			sum += info.Size()
		}
	}
	return sum, err
}

// fill publishes to the tiered stream, and waits until its leader has deleted the uploaded files.
func (t *tiering) fill(ctx context.Context, bytes int64) (leader local.Process, err error) {
	if leader, err = t.leader(ctx); err != nil {
		return leader, err
	}
	if err := errors.Join(t.publish(ctx, tieredLog, tierRecord, bytes), t.awaitUploads(ctx, leader)); err != nil {
		return leader, err
	}
	return leader, poll(ctx, "the local limit", func() (bool, error) {
		size, err := t.filesBytes(leader.Name)
		return size <= 3*t.localBytes, err // a limit is passed by up to a segment, and the newest is preallocated
	})
}

// replay returns the bytes per second at which a subscription delivers a whole stream.
func (t *tiering) replay(ctx context.Context, log string, bytes int64) (float64, error) {
	began := time.Now()
	s, err := t.client.Subscribe(ctx, log, client.FromEarliest(), client.UntilMark())
	if err != nil {
		return 0, err
	}
	defer s.Close()
	var got int64
	for r, err := range s.Records(ctx) {
		if err != nil {
			return 0, err
		}
		got += int64(len(r.Value))
	}
	if got != bytes {
		return 0, fmt.Errorf("the replay of %s has %d of %d bytes", log, got, bytes)
	}
	return float64(got) / time.Since(began).Seconds(), nil
}

// download returns the bytes per second at which the store delivers the stream's objects, one by one.
func (t *tiering) download(ctx context.Context) (float64, error) {
	objects, err := t.store.List(ctx, t.log.ID+"/")
	if err != nil {
		return 0, err
	}
	var bytes int64
	began := time.Now()
	for _, o := range objects {
		if _, err := tier.GetExact(ctx, t.store, o.Name, 0, o.Size); err != nil {
			return 0, err
		}
		bytes += o.Size
	}
	return float64(bytes) / time.Since(began).Seconds(), nil
}

// publishCost publishes to a plain and a tiered stream in turn. The tiered one's time includes its uploads,
// or their backlog would hide their cost.
func (t *tiering) publishCost(ctx context.Context) (any, error) {
	const turns = 4
	if _, err := t.createStream(ctx, control.LogSpec{Name: plainLog, MaxBytes: &t.localBytes}); err != nil {
		return nil, err
	}
	leader, err := t.leader(ctx)
	if err != nil {
		return nil, err
	}
	bytes := int64(t.mebibytes) << 20 / turns
	var plain, acknowledged, uploaded time.Duration
	for range turns {
		began := time.Now()
		if err := t.publish(ctx, plainLog, t.size, bytes); err != nil {
			return nil, err
		}
		plain += time.Since(began)
		began = time.Now()
		if err := t.publish(ctx, tieredLog, t.size, bytes); err != nil {
			return nil, err
		}
		acknowledged += time.Since(began)
		if err := t.awaitUploads(ctx, leader); err != nil {
			return nil, err
		}
		uploaded += time.Since(began)
	}
	records := float64(turns * bytes / int64(t.size))
	return map[string]any{
		"system": "margay", "plain_rate": records / plain.Seconds(),
		"tiered_rate": records / uploaded.Seconds(), "acknowledged_rate": records / acknowledged.Seconds(),
	}, nil
}

// coldReplay compares the first replay of a tiered stream with a download, and with that of a plain stream.
func (t *tiering) coldReplay(ctx context.Context) (any, error) {
	bytes := int64(t.mebibytes) << 20
	if _, err := t.createStream(ctx, control.LogSpec{Name: plainLog}); err != nil {
		return nil, err
	}
	if err := t.publish(ctx, plainLog, tierRecord, bytes); err != nil {
		return nil, err
	}
	if _, err := t.fill(ctx, bytes); err != nil {
		return nil, err
	}
	plain, plainErr := t.replay(ctx, plainLog, bytes)
	cold, coldErr := t.replay(ctx, tieredLog, bytes) // before the download, which may warm the store's caches
	download, err := t.download(ctx)
	return map[string]any{
		"system": "margay", "cold_mb_per_second": cold / 1e6, "download_mb_per_second": download / 1e6, "plain_mb_per_second": plain / 1e6,
	}, errors.Join(plainErr, coldErr, err)
}

// memory measures the leader after a replay of a tenth of the stream's final size, and after one of all.
func (t *tiering) memory(ctx context.Context) (any, error) {
	tenth := int64(t.mebibytes) << 20 / 10 / tierRecord * tierRecord
	var size int64
	var rss []int64
	for _, bytes := range []int64{tenth, 9 * tenth} {
		size += bytes
		leader, err := t.fill(ctx, bytes)
		if err != nil {
			return nil, err
		}
		if _, err := t.replay(ctx, tieredLog, size); err != nil {
			return nil, err
		}
		rss = append(rss, proc.RSS(leader.PID))
	}
	return map[string]any{
		"system": "margay", "tenth_rss_bytes": rss[0], "rss_bytes": rss[1], "rss_ratio": float64(rss[1]) / float64(max(rss[0], 1)),
	}, nil
}

// rebuildLocal wipes a follower of an idle stream. Nothing is deleted meanwhile, so its new files are all
// that it has copied.
func (t *tiering) rebuildLocal(ctx context.Context) (any, error) {
	bytes := int64(t.mebibytes) << 20
	leader, err := t.fill(ctx, bytes)
	if err != nil {
		return nil, err
	}
	follower := slices.DeleteFunc(t.Brokers(), func(name string) bool { return name == leader.Name })[0]
	if err := t.Wipe(ctx, follower); err != nil {
		return nil, err
	}
	if _, err := t.Await(ctx, tieredLog, func(s control.ShardDocument) bool { return !local.Online(s) }); err != nil {
		return nil, err
	}
	began := time.Now()
	if err := errors.Join(t.Start(ctx, follower), t.Settle(ctx, tieredLog)); err != nil {
		return nil, err
	}
	took := time.Since(began)
	copied, err := t.filesBytes(follower)
	onLeader, leaderErr := t.filesBytes(leader.Name)
	return map[string]any{
		"system": "margay", "copied_bytes": copied, "local_bytes": onLeader, "stream_bytes": bytes, "rebuild_seconds": took.Seconds(),
	}, errors.Join(err, leaderErr)
}
