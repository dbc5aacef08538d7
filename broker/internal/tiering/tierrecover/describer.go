// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/storage/tier"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// describePause separates two writes of a description. Some stores allow one change of a name per second.
	describePause    = time.Second
	maxDescribePause = 16 * time.Second // after repeated failures
	// describeEvery replaces a description that the store has lost.
	describeEvery = 24 * time.Hour
)

// Describer keeps the description of one shard up to date, for its leader. The exported fields must not change
// after the first call. It does nothing unless the shard is tiered and Service is set.
type Describer struct {
	Service  *Service
	Shard    uint32
	Tasks    *shardloop.Tasks
	Settings atomic.Pointer[control.Log]

	// The shard's loop owns these.
	cancel  context.CancelFunc
	changed chan struct{}

	// The task owns these.
	earlier   []span
	former    *limits
	sharedIDs bool // the replaced description had [sharedIDsFormat]
	inherited bool // the fields above are set

	wanted  atomic.Pointer[described]
	repeat  atomic.Bool
	failure atomic.Pointer[error]
}

// described is the input of a description.
type described struct {
	log  *control.Log
	view *shard.View
}

// sameAs ignores new records, which would cause a write every second.
func (d described) sameAs(old *described) bool {
	return old != nil && d.log == old.log && d.view.Start == old.view.Start &&
		d.view.Lineage().Generation() == old.view.Lineage().Generation()
}

// format needs no new description after a shard's first skip, because only these settings permit one.
func (d described) format() int {
	if d.log.Importing() || d.log.SkipTo > 0 || len(d.view.Skips()) > 0 {
		return skipsFormat
	}
	return descriptionFormat
}

// Step has the description written if it has changed. Only the shard's loop may call it, with a view whose
// start a majority has flushed.
func (d *Describer) Step(v *shard.View) {
	if d.Service == nil || !v.Tiered() {
		return
	}
	now := described{d.Settings.Load(), v}
	if (now.sameAs(d.wanted.Load()) && !d.repeat.Load()) || d.Tasks.Closing() {
		return
	}
	d.repeat.Store(false)
	d.wanted.Store(new(now))
	if d.cancel != nil {
		wait.Signal(d.changed)
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	d.cancel, d.changed = cancel, make(chan struct{}, 1)
	// As a task of the shard, it has ended before this broker deletes the objects of a deleted log.
	d.Tasks.Start(func() { d.run(ctx) })
}

// Repeat makes the next step write the description again. Any goroutine may call it.
func (d *Describer) Repeat() { d.repeat.Store(true) }

// Stop ends the writes. The loop calls it before it waits for the shard's tasks.
func (d *Describer) Stop() {
	if d.cancel != nil {
		d.cancel()
	}
}

// Failure returns the error of a write that has not succeeded since, or nil. Any goroutine may call it.
func (d *Describer) Failure() error {
	if err := d.failure.Load(); err != nil {
		return *err
	}
	return nil
}

func (d *Describer) run(ctx context.Context) {
	backoff := wait.Backoff{First: describePause, Max: maxDescribePause}
	for ctx.Err() == nil {
		if err := d.write(ctx); err != nil {
			d.failure.Store(new(fmt.Errorf("describe the shard in the store: %w", err)))
			wait.Sleep(ctx, describePause)
			wait.SleepOrWake(ctx, backoff.Next()-describePause, d.changed)
			continue
		}
		d.failure.Store(nil)
		backoff.Reset()
		wait.Sleep(ctx, describePause)
		wait.SleepOrWake(ctx, describeEvery, d.changed)
	}
}

func (d *Describer) write(ctx context.Context) error {
	s := d.Service
	if err := s.describing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.describing.Release(1)
	owner, err := s.checkOwner(ctx)
	if err != nil {
		return err
	}
	wanted := d.wanted.Load()
	if !d.inherited { // or a recovery after a forced promotion would bring back trimmed records
		old, err := readDescription(ctx, s.cfg.Store, control.ShardRef{Log: wanted.log.ID, Shard: d.Shard})
		if err != nil {
			return err
		}
		d.earlier, d.inherited = old.keptBy(wanted.view.Lineage()), true
		d.former, d.sharedIDs = old.formerLimits(owner), old.sharesIDs()
	}
	format := wanted.format()
	if d.sharedIDs || s.cfg.SharedIDs() { // after the restore of an older backup, the later objects remain
		format = sharedIDsFormat
	}
	if own := limitsOf(wanted.log); own.raisedTo(d.former) == own {
		d.former = nil
	}
	data, err := json.Marshal(description{
		Format: format, Owner: owner, Written: s.cfg.Now().UTC(), Log: *wanted.log, span: spanOf(wanted.view),
		Earlier: d.earlier, Former: d.former,
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return s.cfg.Store.Put(ctx, tier.DescriptionName(wanted.log.ID, d.Shard), bytes.NewReader(data), int64(len(data)), md5.Sum(data))
}
