// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"
	"time"

	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Bounds of the key index of a shard.
const (
	MaxKeys       = 1_000_000  // keys in an index built on demand for a stream or queue
	MaxKeyBytes   = 128 << 20  // bytes in such an index
	MaxNewestKeys = 10_000_000 // default number of keys in a cache shard

	keysIdle   = 10 * time.Minute
	keysAgain  = time.Minute // retry delay after an index grew too large
	keysFailed = time.Second // retry delay after a read error
	keysSoon   = 20 * time.Millisecond
)

// BuildKeys asks the caller to index the committed batches at sequences [From, Until) and respond
// with [KeysBuilt]. Publishing continues meanwhile.
type BuildKeys struct {
	From, Until uint64
	Index       *keyindex.Index // to be filled by one goroutine, not the core's

	asOf       int64 // an on-demand index may omit keys that expired by then
	newest     bool
	max        int
	gens       generations
	incomplete bool // a key was omitted, so the index must not be used
}

// Agrees reports whether an index snapshot that ends at sequence, in the given generation, matches
// this log and can replace the batches before it. A snapshot from before the log's start does not,
// since it may hold keys whose tombstones were deleted.
func (b *BuildKeys) Agrees(generation, sequence uint64) bool {
	return sequence >= b.From && sequence <= b.Until && b.gens.at(sequence) == generation
}

// Add indexes the next committed batch.
func (b *BuildKeys) Add(x batch.Batch) error {
	if b.incomplete {
		return nil
	}
	if err := b.Index.Apply(x); err != nil {
		return err
	}
	if b.tooLarge() && !b.newest {
		dropExpired(b.Index, b.asOf)
	}
	b.incomplete = b.tooLarge()
	return nil
}

func (b *BuildKeys) tooLarge() bool {
	// A cache limits keys on admission and must index all that it has.
	return !b.newest && (b.Index.Len() > b.max || b.Index.Bytes() > MaxKeyBytes)
}

// Full reports whether the index has exceeded its limits, so that the caller can stop.
func (b *BuildKeys) Full() bool { return b.incomplete }

// dropExpired removes expired keys from an on-demand index, which gets no expiry tombstones.
func dropExpired(x *keyindex.Index, at int64) {
	var gone []goneKey
	for {
		gone = gone[:0]
		x.Due(at, 1024, func(key string, e keyindex.Entry) bool {
			gone = append(gone, goneKey{key, e.Offset})
			return true
		})
		for _, g := range gone {
			x.Remove(g.key, g.offset+1)
		}
		if len(gone) == 0 {
			return
		}
	}
}

type goneKey struct {
	key    string
	offset uint64
}

// KeysBuilt completes a [BuildKeys]. Err is set if the log could not be read.
type KeysBuilt struct {
	Build *BuildKeys
	Err   *code.Error
}

// WantKeys requests the key index. The response has no error if the index is ready.
type WantKeys struct{ To any }

// KeyRoom reports the state of the node's key memory. If Err is set, an on-demand index is dropped,
// and a cache refuses new keys until a KeyRoom without Err.
type KeyRoom struct{ Err *code.Error }

func (KeysBuilt) shardEvent() {}
func (WantKeys) shardEvent()  {}
func (KeyRoom) shardEvent()   {}

// keys tracks the newest record of each key: committed records in index, overlaid by pending ones.
// A cache always has an index. Other logs build one on first use and drop it when idle.
type keys struct {
	env
	index   *keyindex.Index       // nil when there is none
	build   *BuildKeys            // build in progress
	since   map[string]pendingKey // the newest of each key committed since the build began
	pending pendingKeys
	used    int64 // time of last use

	refusal *code.Error // returned instead of rebuilding, until again
	again   int64
	errFull *code.Error // returned for new keys

	earliest uint64 // offset of the oldest relocated record, at most the start's

	sums       sums
	sweepAgain uint64 // key expiry waits until the high-water mark reaches this
	// writtenSinceSweep counts the records that were appended while expired keys awaited the next sweep.
	writtenSinceSweep int
}

func (k *keys) ready() bool { return k.index != nil }

// following reports whether appends must be tracked, because an index exists or is being built.
func (k *keys) following() bool { return k.index != nil || k.build != nil }

// commit moves the keys below the high-water mark into the index.
func (k *keys) commit(mark, ceiling uint64) {
	if !k.following() {
		return
	}
	committed := k.pending.commit(mark)
	if k.index == nil {
		for _, p := range committed {
			k.since[p.key] = p
		}
		return
	}
	applyBatches(k.index, committed)
	k.index.SetAsOf(mark, ceiling)
}

// adopt installs the built index and applies the keys committed since the build began.
func (k *keys) adopt(mark, ceiling uint64) {
	x := k.build.Index
	w := x.Write()
	for _, p := range k.since {
		p.apply(w)
	}
	w.Close()
	x.SetAsOf(mark, ceiling)
	k.index, k.build, k.since = x, nil, nil
	k.started()
}

// drop discards the index. Requests fail with refusal, if set, until again.
func (k *keys) drop(refusal *code.Error, again int64) {
	k.index, k.build, k.since, k.pending, k.used = nil, nil, nil, pendingKeys{}, 0
	k.refusal, k.again = refusal, again
}

// cut follows the sequencer's rollback to sequence at.
func (k *keys) cut(at uint64) {
	k.pending.cut(at)
	k.sums.cut(k.log.nextOffset)
	k.sweepAgain = min(k.sweepAgain, at)
}

// NotBefore prevents the shard's time from falling below t (us), which a reader has observed.
func (c *Core) NotBefore(t int64) { c.log.notBefore = max(c.log.notBefore, t) }

// require returns nil if the index is ready. Otherwise it starts a build if possible and returns
// an error.
func (k *keys) require(now int64, eff *Effects) *code.Error {
	switch {
	case k.log.lost != nil:
		return k.log.lost
	case k.log.tiered():
		return ErrTieredKeys()
	case k.ready():
		k.used = now
		return nil
	case k.refusal != nil && now < k.again:
		return k.refusal
	case k.build == nil:
		k.startBuild(now, eff)
	}
	if k.ready() {
		return nil
	}
	return code.New(code.Opening, "the shard is still building its key index").Retry(keysSoon)
}

// startBuild starts an index. The core tracks pending and later batches, while the caller reads the
// committed ones in the background.
func (k *keys) startBuild(now int64, eff *Effects) {
	k.drop(nil, 0)
	k.used = now
	b := &BuildKeys{
		From: k.log.start.Sequence, Until: k.log.mark, Index: keyindex.New(), asOf: k.log.at(now),
		newest: k.cfg.KeepNewest, max: k.cfg.MaxKeys, gens: slices.Clone(k.log.gens),
	}
	k.build = b
	k.since = map[string]pendingKey{}
	for i := range k.log.pending {
		k.pending.add(k.log.pending[i].batch)
	}
	if k.log.start.Sequence >= k.log.mark { // there is nothing to be read
		k.adopt(k.log.mark, k.log.ceiling)
		return
	}
	eff.Keys = k.build
}

// built installs a built index unless the build was abandoned.
func (k *keys) built(now int64, ev KeysBuilt) {
	if k.build == nil || k.build != ev.Build {
		return
	}
	if ev.Err != nil {
		again := keysFailed
		if ev.Err.Code == code.TooMany {
			again = keysAgain
		}
		k.drop(ev.Err.Retry(keysFailed), now+again.Microseconds())
		return
	}
	if k.build.Full() {
		k.overflow(now)
		return
	}
	k.used = now
	k.adopt(k.log.mark, k.log.ceiling)
	k.enforceLimits(now)
}

func (k *keys) want(now int64, ev WantKeys, eff *Effects) {
	eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: k.require(now, eff)})
}

// appended tracks the keys of an appended batch.
func (k *keys) appended(now int64, b batch.Batch) {
	if !k.following() {
		return
	}
	k.pending.add(b)
	k.noteWritten(now, b)
	k.enforceLimits(now)
}

// enforceLimits drops an on-demand index that has grown too large. Requests by key then fail instead of
// returning wrong results.
func (k *keys) enforceLimits(now int64) {
	if k.cfg.KeepNewest || !k.tooLarge() {
		return
	}
	if k.index != nil {
		dropExpired(k.index, k.log.at(now))
		if k.log.start.Sequence > 0 && k.tooLarge() {
			sweep := k.index.SweepBelow(k.log.start.Sequence, k.log.start.Offset)
			for more := true; more; {
				_, more = sweep.Next(MaxKeys)
			}
		}
	}
	if k.tooLarge() {
		k.overflow(now)
	}
}

func (k *keys) tooLarge() bool {
	n := k.pending.len() + len(k.since)
	if x := k.index; x != nil {
		return x.Len()+n > k.cfg.MaxKeys || x.Bytes() > MaxKeyBytes
	}
	return n > k.cfg.MaxKeys
}

func (k *keys) overflow(now int64) {
	e := code.New(code.TooMany, "the shard's key index exceeds its limit of %d keys or %d bytes", k.cfg.MaxKeys, MaxKeyBytes)
	k.drop(e.With(code.DetailLimit, uint64(k.cfg.MaxKeys)).Retry(time.Second), now+keysAgain.Microseconds())
}

func (k *keys) setMemory(now int64, ev KeyRoom) {
	switch {
	case k.cfg.KeepNewest:
		k.errFull = ev.Err
	case ev.Err != nil:
		k.drop(ev.Err, now+keysAgain.Microseconds())
	}
}

// GenerationAt is the generation of the last batch below a sequence; 0 when the shard does not remember it.
func (c *Core) GenerationAt(sequence uint64) uint64 { return c.log.gens.at(sequence) }

// KeyBytes estimates the memory of the key index and of the index of relocated messages, excluding a build in
// progress.
func (c *Core) KeyBytes() int64 {
	if c.keys.index == nil {
		return c.queue.places.memory()
	}
	return c.queue.places.memory() + c.keys.index.Bytes()
}

// dropIfIdle drops an idle on-demand index.
func (k *keys) dropIfIdle(now int64) {
	if at := k.idleAt(); at > 0 && now >= at {
		k.drop(nil, 0)
	}
}

// KeysIdleAt returns when an unused on-demand index is dropped (us), or 0 if there is none. The
// caller must step the core then, with any event.
func (c *Core) KeysIdleAt() int64 { return c.keys.idleAt() }

func (k *keys) idleAt() int64 {
	if !k.ready() || k.cfg.KeepNewest {
		return 0
	}
	return k.used + keysIdle.Microseconds()
}

// buildAt returns when a cache must start building its index (us), or 0.
func (k *keys) buildAt() int64 {
	if !k.cfg.KeepNewest || k.following() || k.log.lost != nil {
		return 0
	}
	return max(k.again, 1)
}

// Holds reports whether an index entry is neither expired at the given time (us) nor below the
// log's start.
func (v *View) Holds(e keyindex.Entry, at int64) bool { return v.Start.holds(e) && !expiredAt(e, at) }

func expiredAt(e keyindex.Entry, at int64) bool { return e.Until != 0 && e.Until <= at }

// holds reports whether the record is stored at or after s. For a relocated record only its new
// position counts.
func (s LogStart) holds(e keyindex.Entry) bool {
	return e.Sequence >= s.Sequence && (e.Carried || e.Offset >= s.Offset)
}

// onlyDeletes reports whether a publish to a memory cache only deletes existing keys. A full cache
// must accept that, since it may be the only way to free space.
func (k *keys) onlyDeletes(p *Publish) bool {
	if !k.cfg.Memory || !k.cfg.KeepNewest || !k.ready() {
		return false
	}
	var m batch.Meta
	for metas := p.Batch.Metas(); ; {
		ok, err := metas.Next(&m)
		if !ok || err != nil {
			return err == nil
		}
		if n, known := k.newest(m.Key); m.Key == nil || !m.Null || !known || n.gone {
			return false
		}
	}
}
