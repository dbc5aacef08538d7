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

// BuildKeys asks the host to index the committed batches at sequences [From, Until) and respond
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
	index   *keyindex.Index       // nil when there is none
	build   *BuildKeys            // build in progress
	since   map[string]pendingKey // the newest of each key committed since the build began
	pending pendingKeys
	used    int64 // time of last use

	refusal *code.Error // returned instead of rebuilding, until again
	again   int64
	noRoom  *code.Error // returned for new keys
}

func (k *keys) ready() bool { return k.index != nil }

// following reports whether appends must be tracked, because an index exists or is being built.
func (k *keys) following() bool { return k.index != nil || k.build != nil }

// commit moves the keys below the high-water mark into the index.
func (k *keys) commit(mark, ceiling uint64) {
	if !k.following() {
		return
	}
	for _, p := range k.pending.commit(mark) {
		if k.index == nil {
			k.since[p.key] = p
		} else {
			p.apply(k.index)
		}
	}
	if k.index != nil {
		k.index.SetAsOf(mark, ceiling)
	}
}

// adopt installs the built index and applies the keys committed since the build began.
func (k *keys) adopt(mark, ceiling uint64) {
	x := k.build.Index
	for _, p := range k.since {
		p.apply(x)
	}
	x.SetAsOf(mark, ceiling)
	k.index, k.build, k.since = x, nil, nil
}

// drop discards the index. Requests fail with refusal, if set, until again.
func (k *keys) drop(refusal *code.Error, again int64) {
	*k = keys{refusal: refusal, again: again, noRoom: k.noRoom}
}

// at returns the shard's time, which never decreases. A record appended now would get this time.
func (c *Core) at(now int64) int64 { return max(now, c.lastAppend, c.notBefore) }

// NotBefore prevents the shard's time from falling below t (us), which a reader has observed.
func (c *Core) NotBefore(t int64) { c.notBefore = max(c.notBefore, t) }

// keysReady returns nil if the index is ready. Otherwise it starts a build if possible and returns
// an error.
func (c *Core) keysReady(now int64, eff *Effects) *code.Error {
	k := &c.keys
	switch {
	case c.lost != nil:
		return c.lost
	case k.ready():
		k.used = now
		return nil
	case k.refusal != nil && now < k.again:
		return k.refusal
	case k.build == nil:
		c.buildKeys(now, eff)
	}
	if k.ready() {
		return nil
	}
	return code.New(code.Opening, "the shard is still building its key index").Retry(keysSoon)
}

// buildKeys starts an index. The core tracks pending and later batches, while the host reads the
// committed ones in the background.
func (c *Core) buildKeys(now int64, eff *Effects) {
	k := &c.keys
	k.drop(nil, 0)
	k.used = now
	b := &BuildKeys{
		From: c.start.Sequence, Until: c.mark, Index: keyindex.New(), asOf: c.at(now),
		newest: c.cfg.KeepNewest, max: c.cfg.MaxKeys, gens: slices.Clone(c.gens),
	}
	k.build = b
	k.since = map[string]pendingKey{}
	for i := range c.pending {
		k.pending.add(c.pending[i].batch)
	}
	if c.start.Sequence >= c.mark { // there is nothing to be read
		k.adopt(c.mark, c.ceiling)
		return
	}
	eff.Keys = k.build
}

// keysBuilt installs a built index unless the build was abandoned.
func (c *Core) keysBuilt(now int64, ev KeysBuilt) {
	k := &c.keys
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
		c.tooManyKeys(now)
		return
	}
	k.used = now
	k.adopt(c.mark, c.ceiling)
	c.keysFit(now)
}

func (c *Core) wantKeys(now int64, ev WantKeys, eff *Effects) {
	eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: c.keysReady(now, eff)})
}

// appended tracks the keys of an appended batch.
func (c *Core) appended(now int64, b batch.Batch) {
	if !c.keys.following() {
		return
	}
	c.keys.pending.add(b)
	c.keysFit(now)
}

// keysFit drops an on-demand index that has grown too large. Requests by key then fail instead of
// returning wrong results.
func (c *Core) keysFit(now int64) {
	k := &c.keys
	if c.cfg.KeepNewest || !c.keysTooLarge() {
		return
	}
	if k.index != nil {
		dropExpired(k.index, c.at(now))
		if c.start.Sequence > 0 && c.keysTooLarge() {
			sweep := k.index.SweepBelow(c.start.Sequence, c.start.Offset)
			for more := true; more; {
				_, more = sweep.Next(MaxKeys)
			}
		}
	}
	if c.keysTooLarge() {
		c.tooManyKeys(now)
	}
}

func (c *Core) keysTooLarge() bool {
	n := c.keys.pending.len() + len(c.keys.since)
	if x := c.keys.index; x != nil {
		return x.Len()+n > c.cfg.MaxKeys || x.Bytes() > MaxKeyBytes
	}
	return n > c.cfg.MaxKeys
}

func (c *Core) tooManyKeys(now int64) {
	e := code.New(code.TooMany, "the shard's key index exceeds its limit of %d keys or %d bytes", c.cfg.MaxKeys, MaxKeyBytes)
	c.keys.drop(e.With(code.DetailLimit, uint64(c.cfg.MaxKeys)).Retry(time.Second), now+keysAgain.Microseconds())
}

func (c *Core) keyRoom(now int64, ev KeyRoom) {
	switch {
	case c.cfg.KeepNewest:
		c.keys.noRoom = ev.Err
	case ev.Err != nil:
		c.keys.drop(ev.Err, now+keysAgain.Microseconds())
	}
}

// admitKeys refuses a publish that would add more keys than a cache may hold. Overwrites and
// deletions are accepted.
func (c *Core) admitKeys(b batch.Batch) *code.Error {
	k := &c.keys
	switch {
	case !c.cfg.KeepNewest:
		return nil
	case !k.ready() && len(k.since)+k.pending.len() < c.cfg.MaxKeys:
		return nil
	case !k.ready():
		return code.New(code.Opening, "the shard is still building its key index, and %d new keys are waiting", len(k.since)).Retry(keysSoon)
	}
	room := c.cfg.MaxKeys - k.index.Len() - k.pending.len()
	if k.noRoom != nil {
		room = 0
	}
	if b.Count() <= room {
		return nil
	}
	var m batch.Meta
	for metas, i := b.Metas(), uint64(0); ; i++ {
		if ok, _ := metas.Next(&m); !ok { // the batch was validated on arrival
			return nil
		}
		if m.Key == nil || m.Null {
			continue
		}
		if n, known := k.newest(m.Key); known && !n.gone {
			continue
		}
		if room--; room >= 0 {
			continue
		}
		if k.noRoom != nil {
			refusal := *k.noRoom
			return refusal.With(code.DetailIndex, i)
		}
		return code.New(code.TooMany, "the shard has %d keys and has reached max_keys: delete keys or raise the limit", k.index.Len()).
			With(code.DetailLimit, uint64(c.cfg.MaxKeys)).With(code.DetailIndex, i).WithClass(code.ClassFatal) // retrying does not help
	}
}

// GenerationAt is the generation of the last batch below a sequence; 0 when the shard does not remember it.
func (c *Core) GenerationAt(sequence uint64) uint64 { return c.gens.at(sequence) }

// KeyBytes estimates the memory of the index, excluding a build in progress.
func (c *Core) KeyBytes() int64 {
	if c.keys.index == nil {
		return 0
	}
	return c.keys.index.Bytes()
}

// forgetKeys drops an idle on-demand index.
func (c *Core) forgetKeys(now int64) {
	if at := c.KeysIdleAt(); at > 0 && now >= at {
		c.keys.drop(nil, 0)
	}
}

// KeysIdleAt returns when an unused on-demand index is dropped (us), or 0 if there is none. The
// caller must step the core then, with any event.
func (c *Core) KeysIdleAt() int64 {
	if !c.keys.ready() || c.cfg.KeepNewest {
		return 0
	}
	return c.keys.used + keysIdle.Microseconds()
}

// keysAt returns when a cache must start building its index (us), or 0.
func (c *Core) keysAt() int64 {
	if !c.cfg.KeepNewest || c.keys.following() || c.lost != nil {
		return 0
	}
	return max(c.keys.again, 1)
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
