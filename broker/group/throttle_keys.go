// SPDX-License-Identifier: Apache-2.0

package group

import (
	"math"

	"margay.dev/wire/batch"
)

// The dispatcher passes over a key that is at a limit, and the key loses its turn. Only two events can end that
// state, and both call [throttle.reviewKey]: the end of a job that counts for the key, and the key's timer.

const (
	throttledKeyBytes = 96 // estimated size of an entry in keyThrottle.byKey
	// maxThrottledKeys bounds the keys whose deliveries a group remembers in one shard.
	maxThrottledKeys = 1_000_000
	// forgetEvery is the resolution of the timers that only free memory (us).
	forgetEvery = 1_000_000
)

// keyThrottle holds the limits that apply to each key. A key has one shard, so they are not divided.
type keyThrottle struct {
	maxRunning int // 0 for no limit
	rate       rate
	byKey      map[uint64]*throttledKey // nil if keys have no limits
	timers     timerHeap
}

// throttledKey is a key that has a running job or a recent delivery.
type throttledKey struct {
	running  int // claims, resting slots and inherited jobs
	bucket   bucket
	reviewAt int64 // when its timer is due (us), or 0
}

// limitsKeys reports whether a throttle, which may be nil, has limits for each key.
func limitsKeys(t *batch.Throttle) bool { return t != nil && t.Key != batch.ThrottleLimits{} }

// configureKeys applies new limits, and counts the running jobs of each key again.
func (t *throttle) configureKeys(limits batch.ThrottleLimits) {
	was := t.keys
	t.keys = keyThrottle{maxRunning: int(limits.MaxRunning), rate: newRate(limits, share{})}
	if !limitsKeys(&t.setting) {
		return
	}
	t.keys.byKey = map[uint64]*throttledKey{}
	for key, k := range was.byKey {
		k.bucket.convert(was.rate, t.keys.rate, t.g.env.asOf)
		t.keys.byKey[key] = &throttledKey{bucket: k.bucket}
	}
	for _, r := range t.slots.resting {
		t.occupyKey(r.key)
	}
	for _, key := range t.inheritedKeys.keys {
		t.occupyKey(key)
	}
	if w := t.g.work; w != nil {
		for _, c := range w.claims.byOffset.all() {
			t.occupyKey(c.key)
		}
	}
	for _, key := range sortedKeys(t.keys.byKey) {
		t.reviewKey(key, t.keys.byKey[key])
	}
}

// occupyKey counts a running job of a key. It returns nil if the key has no limits.
func (t *throttle) occupyKey(key uint64) *throttledKey {
	if key == 0 || t.keys.byKey == nil {
		return nil
	}
	k := t.keys.byKey[key]
	if k == nil {
		k = &throttledKey{}
		t.keys.byKey[key] = k
	}
	k.running++
	return k
}

// vacateKey undoes occupyKey.
func (t *throttle) vacateKey(key uint64) {
	if k := t.keys.byKey[key]; k != nil {
		k.running--
		t.reviewKey(key, k)
	}
}

func (t *throttle) atLimit(k *throttledKey) bool {
	if t.keys.maxRunning > 0 && k.running >= t.keys.maxRunning {
		return true
	}
	return t.keys.rate.permits(k.bucket, t.g.env.asOf) == 0
}

// passOver reports whether a key is at a limit. If so, it arranges for the key to be resumed.
func (t *throttle) passOver(key uint64) bool {
	if key != 0 && t.awaitsKeys() {
		return true
	}
	k := t.keys.byKey[key]
	if k == nil || !t.atLimit(k) {
		return false
	}
	t.awaitRate(key, k)
	return true
}

// awaitRate sets a key's timer if its rate permits no delivery.
func (t *throttle) awaitRate(key uint64, k *throttledKey) {
	if t.keys.rate.permits(k.bucket, t.g.env.asOf) == 0 {
		t.reviewKeyAt(key, k, t.keys.rate.readyAt(k.bucket))
	}
}

// reviewKey resumes a key that is within its limits, and forgets one that no limit can concern.
func (t *throttle) reviewKey(key uint64, k *throttledKey) {
	g := t.g
	if g.work != nil && g.work.backlog.hasWaiting(key) {
		if t.atLimit(k) {
			t.awaitRate(key, k)
		} else {
			g.work.backlog.resume(key)
		}
	}
	switch {
	case k.running > 0:
	case k.bucket.debt(g.env.asOf) == 0:
		delete(t.keys.byKey, key)
	default:
		t.reviewKeyAt(key, k, (k.bucket.fullAt/nanosPerMicro/forgetEvery+1)*forgetEvery)
	}
}

func (t *throttle) reviewKeyAt(key uint64, k *throttledKey, at int64) {
	if k.reviewAt != 0 && k.reviewAt <= at { // that review sets the next timer
		return
	}
	k.reviewAt = at
	t.keys.timers.add(at, key)
	t.watch()
}

func (t *throttle) reviewDueKeys() {
	for t.keys.timers.due(t.g.env.asOf) {
		due := t.keys.timers.pop()
		if k := t.keys.byKey[due.id]; k != nil && k.reviewAt == due.at {
			k.reviewAt = 0
			t.reviewKey(due.id, k)
		}
	}
}

// keyAllowance returns how many more keys the throttle may remember. Forgetting one early would break its rate, so
// the group waits instead.
func (t *throttle) keyAllowance() int {
	if t.keys.rate.interval == 0 { // the claims bound the keys
		return math.MaxInt32
	}
	affordable := max(t.g.env.memory.limit/4/(throttledKeyBytes+timerBytes), minLookAhead)
	return int(min(affordable, maxThrottledKeys)) - len(t.keys.byKey)
}

// withholdsKey reports whether a loaded message waits for a limit of its key.
func (t *throttle) withholdsKey() bool {
	w := t.g.work
	if w == nil {
		return false
	}
	if t.awaitsKeys() {
		return true
	}
	for key, k := range t.keys.byKey {
		// The rate permits a delivery shortly before the key's timer makes it.
		awaitsTimer := t.keys.rate.interval != 0 && t.keys.rate.readyAt(k.bucket) > t.g.env.asOf
		if (t.atLimit(k) || awaitsTimer) && w.backlog.hasWaiting(key) {
			return true
		}
	}
	return false
}

func (k *keyThrottle) postpone(jump int64) {
	k.timers.postpone(jump)
	for _, x := range k.byKey {
		x.bucket.postpone(jump)
		if x.reviewAt != 0 {
			x.reviewAt += jump
		}
	}
}

// setAside keeps a message whose key is at a limit, and which has not come through the key's own queue. Those are
// suspects, and the retries of an ordered key.
func (b *backlog) setAside(it item) {
	if b.aside == nil {
		b.aside = map[uint64][]item{}
	}
	b.aside[it.key] = append(b.aside[it.key], it)
}

// hasWaiting reports whether a key has a ready message.
func (b *backlog) hasWaiting(key uint64) bool {
	for i := range b.queuesPerKey() {
		if x := b.keys[key+i]; x != nil && !x.items.empty() {
			return true
		}
	}
	return len(b.aside[key]) > 0
}

// queuesByPriority reports whether a key has a queue for each priority. Key order and fair keys need a single one.
func (s *state) queuesByPriority() bool {
	return limitsKeys(s.settings.Throttle) && !s.settings.OrderByKey && !s.settings.FairKeys
}

func (b *backlog) queuesPerKey() uint64 {
	if b.g.queuesByPriority() {
		return levels
	}
	return 1
}

// resumeAll resumes the keys that may have lost their turn, in an order that no map determines.
func (b *backlog) resumeAll() {
	keys := sortedKeys(b.aside)
	for _, queue := range sortedKeys(b.keys) {
		if items := &b.keys[queue].items; !items.empty() {
			keys = append(keys, items.first().key)
		}
	}
	for _, key := range keys {
		b.resume(key)
	}
}

// resume lets the dispatcher see a key's messages again.
func (b *backlog) resume(key uint64) {
	for _, it := range b.aside[key] {
		b.put(it)
	}
	delete(b.aside, key)
	for i := range b.queuesPerKey() {
		if x := b.keys[key+i]; x != nil {
			b.giveTurn(key+i, x)
		}
	}
}
