// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"errors"
	"fmt"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/transfer/shardcopy"
	"margay.dev/wire"
	"margay.dev/wire/control"
)

// shard is the follower's state of one shard.
type shard struct {
	progress
	ref    control.ShardRef
	name   string // name of the log; empty if the catalog does not list the shard
	keyed  bool   // the log keeps the newest record of each key
	writer *shardcopy.Writer

	link       *link          // nil unless it is attached to a feed
	attachment uint64         // id of its events on that link
	generation uint64         // generation of the latest leader that it was attached to
	offer      wire.CopyOffer // offer of that leader
	retryAt    time.Time

	damaged  bool // its files contradict the ledger, and must stay as they are
	diverged bool
	waived   bool // the operator has accepted another history, and no leader has verified the shard since
	problem  string
	swept    uint64 // the log start below which its objects have been deleted

	sizes map[tier.Name]int64 // sizes of the missing objects
	hunger
}

func (f *follower) loadShard(r record) (*shard, error) {
	dir := f.root.shard(r.ref())
	var bases []uint64
	var err error
	if !r.Damaged {
		bases, err = shardcopy.Trim(f.root.fsys, dir, r.written(), r.Complete)
	}
	if errors.Is(err, shardcopy.ErrDamaged) {
		f.Logger.Error("a shard has stopped; `margay standby resync` copies it again", "error", err)
		r.markDamaged(err)
	} else if err != nil {
		return nil, err
	}
	s := &shard{
		ref: r.ref(), writer: shardcopy.NewWriter(f.root.fsys, dir, r.ref(), r.written(), bases),
		complete: point{files: r.Complete, start: r.Start, trimmedTo: r.TrimmedTo, asOf: r.AsOf},
		damaged:  r.Damaged, diverged: r.Diverged, problem: r.Problem,
	}
	s.writer.Holds = s.holds
	f.shards[s.ref] = s
	return s, nil
}

// holds reports whether the copy has a live batch in a range of sequences.
func (s *shard) holds(from, to uint64) bool {
	written := s.writer.Range()
	return s.complete.files.Holds(from, to) || written.Holds(from, to)
}

// lostByRepair describes a repair of the leader that has deleted batches of the copy, or returns "". The
// leader's next batches would make the loss final: its compaction keeps only the records that it still has.
func (s *shard) lostByRepair(offer *wire.CopyOffer) string {
	for _, r := range offer.Repairs {
		if s.holds(r[0], r[1]) {
			return fmt.Sprintf("%v: a repair has deleted batches %d to %d; `margay log verify` there shows their offsets", shardcopy.ErrLost, r[0], r[1]-1)
		}
	}
	return ""
}

// listShards matches the shards to the catalog. emptyAsOf is a time at which the new ones were empty, or 0.
func (f *follower) listShards(emptyAsOf int64) (err error) {
	for _, s := range f.shards {
		s.name = ""
	}
	for ref, log := range f.catalog.shards {
		s := f.shards[ref]
		if s == nil {
			if s, err = f.loadShard(record{Log: ref.Log, Shard: ref.Shard, AsOf: emptyAsOf}); err != nil {
				return err
			}
			f.changed(s)
		}
		s.name = log.FullName()
		s.keyed = log.Keep == control.KeepNewest
		s.tiered = s.tiered || log.Tiered
	}
	for _, s := range f.shards {
		if s.name == "" || f.catalog.Diverged != "" {
			f.detach(s)
			delete(f.space.starved, s)
		}
	}
	return nil
}

func (s *shard) record() record {
	r := record{
		Log: s.ref.Log, Shard: s.ref.Shard, Complete: s.complete.files, Start: s.complete.start, AsOf: s.complete.asOf,
		Damaged: s.damaged, Diverged: s.diverged, Problem: s.problem, TrimmedTo: s.complete.trimmedTo,
	}
	if written := s.writer.Range(); written.Length != r.Complete.Length {
		r.Written = &written
	}
	if s.current() {
		r.Link = s.link.id
	}
	return r
}

func (f *follower) onOffer(l *link, s *shard, e *wire.CopyEvent) {
	generation := e.Value
	switch {
	case s.name == "", s.damaged:
	// A restored primary may continue a shard, and then trim it. A restore ends all links, so the catalog
	// must have been found unchanged since this one opened.
	case f.catalog.Diverged != "", f.catalogAsOf < l.opened:
	case s.link != nil && generation <= s.generation: // a repeated offer, or a former leader's
	case generation == s.generation && (s.diverged || time.Now().Before(s.retryAt)):
	default:
		f.detach(s)
		s.generation = generation
		f.attach(l, s, e.Data)
	}
}

// attach adds a shard to a feed, unless the leader's offer speaks against that.
func (f *follower) attach(l *link, s *shard, data []byte) {
	offer, err := wire.ParseCopyOffer(data)
	if err != nil {
		f.suspend(s, "read the broker's offer: "+err.Error())
		return
	}
	if problem := s.lostByRepair(&offer); problem != "" {
		f.stop(s, problem)
		return
	}
	if !f.mayResume(s, &offer) {
		return
	}
	s.link, s.attachment, s.offer = l, f.newID(), offer
	l.send(s.writer.Resume(s.attachment))
}

// stop keeps a shard's copy as it is, until an operator decides or another leader continues it.
func (f *follower) stop(s *shard, problem string) {
	f.detach(s)
	delete(f.space.starved, s)
	s.diverged, s.problem = true, problem
	f.changed(s)
	f.Logger.Error("a shard has stopped; `margay standby resync` copies it again", "log", s.name, "shard", s.ref.Shard, "reason", problem)
}

// detach removes a shard from its feed, if it has one.
func (f *follower) detach(s *shard) {
	if s.link == nil {
		return
	}
	s.interrupt(s.link.asOf)
	s.waiting, s.missing, s.sizes = nil, nil, nil // the next leader lists its rows again
	s.link.send(&wire.CopyFrom{Log: s.ref.Log, Shard: s.ref.Shard})
	s.link = nil
	f.changed(s)
}

func (f *follower) onShardEvent(s *shard, e *wire.CopyEvent) error {
	s.interrupt(s.link.asOf)
	f.changed(s)
	switch err := f.store(s, e); {
	case errors.Is(err, shardcopy.ErrLost):
		f.stop(s, err.Error())
	case errors.Is(err, shardcopy.ErrInvalid):
		f.suspend(s, err.Error())
	case err != nil:
		return fmt.Errorf("copy shard %d of %s: %w", s.ref.Shard, s.name, err)
	}
	return nil
}

func (f *follower) store(s *shard, e *wire.CopyEvent) error {
	// Any other event shows that the leader's history continues the copy, so its start applies to it.
	if e.Kind != wire.FeedEnded && e.Kind != wire.FeedDiverged {
		if err := f.trimAhead(s); err != nil {
			return err
		}
	}
	if e.Kind == wire.FeedBatches && !f.admit(s, f.space.free, int64(len(e.Data))) {
		return nil
	}
	applied := *e
	if e.Kind == wire.FeedReached {
		applied.Value = s.localStart(e.Value)
	}
	if err := s.writer.Apply(&applied); err != nil {
		return err
	}
	return f.track(s, e)
}

// track updates a shard's progress with an event that its writer has stored.
func (f *follower) track(s *shard, e *wire.CopyEvent) error {
	switch e.Kind {
	case wire.FeedEnded:
		f.suspend(s, string(e.Data))
		return nil
	case wire.FeedDiverged:
		f.stop(s, string(e.Data))
		return nil
	case wire.FeedObject, wire.FeedObjectGone:
		return f.onRow(s, e)
	case wire.FeedBatches:
		s.wrote(s.writer.Range())
	case wire.FeedReached:
		files := s.writer.Range()
		s.reach(point{files: files, start: min(e.Start, files.Needed), localStart: e.Value, asOf: int64(e.Stamp)})
		s.link.reached = append(s.link.reached, s)
		f.noteSated(s)
	default:
	}
	s.diverged, s.waived = false, false // the leader has verified the copy
	if len(s.missing) == 0 && !f.space.starved[s] {
		s.problem = ""
	}
	return nil
}

// suspend detaches a shard after a failure that may pass, such as a change of its leader.
func (f *follower) suspend(s *shard, problem string) {
	f.detach(s)
	s.retryAt = time.Now().Add(retryPause)
	if !s.diverged {
		s.problem = problem
	}
	f.Logger.Debug("a shard's feed has ended", "log", s.name, "shard", s.ref.Shard, "reason", problem)
}
