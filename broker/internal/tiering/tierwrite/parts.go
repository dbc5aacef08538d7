// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// Parts copies the records of a segment that stays open beyond the segment age to the store. Each
// [tier.Part] has the batches since the previous one, and adds nothing to the log. It is deleted once the
// store has the whole segment.
//
// A retention check starts at most one task, which takes these steps:
//
//  1. If the last plan is outdated, it lists the parts and calls [planParts]. A new leader thus continues
//     its predecessor's chain, and a chain with a lost part is continued from before that.
//  2. It uploads the next part, if one is due.
//  3. It deletes what the plan allows.
type Parts struct {
	shard *Shard

	// The loop owns these.
	due   bool          // the next step may start a task
	every time.Duration // time between two parts; zero while none is needed

	mu       sync.Mutex
	busy     bool
	used     bool // the store has had parts during this generation
	outdated bool // the store may differ from plan
	plan     partsPlan
	copiedAt time.Time // when the last part's batches were chosen
	err      error     // error of the last task
}

// Parts returns the uploader of the shard's parts. It must be called before the first step.
func (s *Shard) Parts() *Parts {
	s.parts.shard = s
	return &s.parts
}

// Check lets the next step start a task. overdue is [shard.Core.SegmentOverdue]. Only the loop may call it.
func (p *Parts) Check(overdue bool, segmentAge time.Duration) {
	p.due, p.every = true, 0
	if overdue {
		p.every = segmentAge
	}
}

// Step starts the task that is due, if any. The loop calls it after [Shard.Step].
func (p *Parts) Step() {
	s := p.shard
	if !p.due || s.ctx == nil || s.Tasks.Closing() {
		return
	}
	p.due = false
	if task := p.begin(); task != nil {
		s.Tasks.Start(func() { p.end(task, task.run(s.ctx)) })
	}
}

// begin returns the task that is due, or nil, and counts it as in flight.
func (p *Parts) begin() *partsTask {
	s := p.shard
	files, now := s.Log.Load().ForCore(), s.Log.Clock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.busy || len(files) == 0 || (!p.used && p.every == 0) {
		return nil
	}
	f := &partFacts{view: s.View.Load(), oldest: files[0], open: files[len(files)-1]}
	t := &partsTask{shard: s, facts: f, plan: p.plan, began: now}
	t.list = p.outdated || f.view.Manifest.End().Sequence >= p.plan.againAtRow || f.passed() >= p.plan.againAtStart
	t.upload = p.every > 0 && now.Sub(p.copiedAt) >= p.every
	if _, hasNew := p.plan.next(f); !t.list && (!t.upload || !hasNew) {
		return nil
	}
	p.busy, p.used, p.outdated = true, true, false
	return t
}

// end records the result of a task. It logs only the first of a series of failures.
func (p *Parts) end(t *partsTask, err error) {
	s := p.shard
	if s.Tasks.Closing() {
		return
	}
	if err != nil {
		err = fmt.Errorf("copy the open segment to the store: %w", err)
		s.Writer.failures.Inc()
	}
	p.mu.Lock()
	failed := p.err != nil
	p.busy, p.plan, p.err = false, t.plan, err
	p.outdated = p.outdated || err != nil // a request that has failed may still have had its effect
	if t.copied {
		p.copiedAt = t.began
	}
	p.mu.Unlock()
	if err != nil && !failed {
		s.Logger.Warn("tiering failed; retrying", "error", err)
	}
}

// noteListed takes a sweep's listing, so that a shard without parts needs no request of its own.
func (p *Parts) noteListed(objects []tier.Object) {
	found := slices.ContainsFunc(objects, isPart)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.used = p.used || found
	p.outdated = true
}

func (p *Parts) failure() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// partsTask is one run of the steps of [Parts].
type partsTask struct {
	shard        *Shard
	facts        *partFacts
	began        time.Time
	list, upload bool // which of the first two steps are due

	plan   partsPlan
	copied bool // a part was stored
}

func (t *partsTask) run(ctx context.Context) error {
	s, w := t.shard, t.shard.Writer
	if t.list {
		err := w.sweeps.run(ctx, func() error {
			objects, err := w.list(ctx, tier.PartsPrefix(s.ID, s.Log.Shard))
			if err == nil {
				t.plan = planParts(t.facts, objects)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	if part, hasNew := t.plan.next(t.facts); hasNew && t.upload {
		err := w.uploads.run(ctx, func() error { return t.put(ctx, part) })
		if err != nil && !errors.Is(err, storage.ErrDropped) { // a segment that has left the disk needs no part
			return s.Log.Check(err)
		}
	}
	if !t.list {
		return nil
	}
	return w.sweeps.run(ctx, func() error { return t.deleteUnneeded(ctx) })
}

func (t *partsTask) put(ctx context.Context, part tier.Part) error {
	s, w := t.shard, t.shard.Writer
	if err := w.checkOwner(ctx); err != nil {
		return err
	}
	part.Name.Log, part.Name.Shard = s.ID, s.Log.Shard
	from := s.sourceOf(part.Name)
	from.buf = make([]byte, runBytes)
	o, err := from.describe(ctx)
	if err != nil {
		return err
	}
	part.Name.Hash = o.row.Hash
	if err := w.put(ctx, part.String(), from, o); err != nil {
		return err
	}
	w.uploadedBytes.Add(float64(o.row.Size()))
	// All later parts are useless without this one.
	if err := w.verify(ctx, part.String(), o.row.Size()); err != nil {
		return err
	}
	t.plan.last, t.copied = part, true
	t.plan.await(part)
	return nil
}

func (t *partsTask) deleteUnneeded(ctx context.Context) error {
	s := t.shard
	names := t.plan.remove
	for _, r := range t.plan.replaced {
		err := s.Writer.verify(ctx, s.nameOf(r.row).String(), r.row.Size())
		if errors.Is(err, tier.ErrNotFound) || errors.Is(err, tier.ErrDamaged) {
			s.SweepSoon() // it reports the object, and leads to another plan
			continue
		}
		if err != nil {
			return err
		}
		names = append(names, r.names...)
	}
	t.plan.remove, t.plan.replaced = nil, nil
	return s.Writer.deleteAll(ctx, names)
}

// JoinParts builds the object of a segment that ends with a chain's last part. contents holds each part's
// bytes. Its errors match [tier.ErrDamaged].
func JoinParts(chain []tier.Part, contents [][]byte) (name tier.Name, object []byte, _ error) {
	name = chain[len(chain)-1].Name
	name.From = chain[0].Name.From
	object = (&source{name: name}).header()
	x := newIndexer(name.From)
	for i, part := range chain {
		rest := contents[i][min(segment.HeaderSize, len(contents[i])):]
		for x.cursor.Sequence < part.Name.To {
			b, err := batch.CheckStored(rest)
			if err == nil {
				err = x.add(b)
			}
			if err != nil {
				return name, nil, fmt.Errorf("read %s: %w: %w", part, tier.ErrDamaged, err)
			}
			object = append(object, b...)
			rest = rest[len(b):]
		}
	}
	object = append(object, x.finish(name).indexes...)
	name.Hash = tier.HashOf(md5.Sum(object))
	return name, object, nil
}
