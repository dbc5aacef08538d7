// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"reflect"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
	"margay.dev/cluster/tests/explore/deep"
	"margay.dev/wire/batch"
)

const (
	groupID   = 7
	groupName = "workers"
	began     = int64(1_700_000_000_000_000) // us
)

// World models a shard's core, its host and its consumers, and records what they did. It is an
// explore.System.
type World struct {
	setup *Setup
	plain *deep.Kinds

	core  *shard.Core
	cfg   shard.Config
	now   int64
	eff   shard.Effects
	scans []group.Scan

	file      []batch.Batch // written batches, by sequence
	flushed   int           // how many of those are flushed
	unwritten []batch.Batch

	consumers  []*consumer
	sent       int // messages that were published
	left       Budget
	deliveries []delivery
	highest    uint64 // highest delivery number in this generation
	requests   []request
	ledger     ledger // includes unwritten batches

	jobs         []job // empty unless the group has a throttle
	excusedUntil int64 // until when an exception of Q25 applies

	// A core with pending batches cannot be copied, because its rollbacks are closures. Clone
	// instead replays the actions since base, the last World without pending batches.
	base  *World
	since []Action
}

// consumer is one lane.
type consumer struct {
	name   string
	credit *credit
	joined int             // length of the log when it joined
	member *group.Consumer // nil if not joined
}

// startWindow implements [group.Starts].
type startWindow int

func (n startWindow) StartWindow() int { return int(n) }

// credit is a consumer's credit for this shard.
type credit struct{ most, out int }

func (c *credit) Take(n int) int {
	n = max(min(n, c.most-c.out), 0)
	c.out += n
	return n
}

func (c *credit) TakeStartable(n int) int { return c.Take(n) }
func (*credit) Suspend() bool             { return false }
func (c *credit) Give(n int)              { c.out -= n }

// delivery is the consumer's record of a message that it received.
type delivery struct {
	generation uint64
	resets     uint32
	deliveryID uint64
	offset     uint64
	attempt    uint32
	to         uint8
	moved      uint64 // sequence of the batch that redrove or rescheduled the message, or 0
	entry      bool   // a log entry ended the claim
	returns    bool   // rolling back that entry restores the claim
	live       bool   // the claim is held
	prefetched bool   // the consumer must ask before it starts the message, and has not
	suspect    bool   // delivered after a crash, even if the entry of that attempt was rolled back since
	deadline   int64  // deadline of the claim
	endedAt    uint64 // log length when the claim ended; the end is committed once that is flushed
}

// request is a request that awaits its response.
type request struct {
	id        int
	what      Kind
	fails     bool // its token must be refused
	refused   bool // the whole request must be refused
	fresh     bool
	dependsOn uint64 // batches below this sequence must be flushed before the response
}

// New returns the initial state of a setup.
func New(s *Setup) *World {
	w := &World{setup: s, plain: kinds(), now: began, left: s.Faults}
	w.cfg = shard.Config{
		Node: "n1", Generation: 1, KeepUnsettled: s.Unsettled,
		SegmentAge: time.Microsecond, // each Tick rolls a segment that has records
	}
	w.core = shard.New(w.cfg)
	for i := range s.Consumers {
		w.consumers = append(w.consumers, &consumer{name: string(rune('A' + i)), credit: &credit{most: s.Credit}})
	}
	w.prelude()
	return w
}

// kinds returns the special cases for copying and fingerprinting a World.
func kinds() *deep.Kinds {
	k := deep.New()
	k.Share(reflect.TypeFor[batch.Batch]()) // appended batches are immutable
	k.Share(reflect.TypeFor[*Setup]())
	k.Share(reflect.TypeFor[*deep.Kinds]())
	k.Share(reflect.TypeFor[*World]())
	k.Ignore(reflect.TypeFor[World](), "setup", "plain", "base", "since", "cfg", "eff", "ledger")
	k.SumAs(claimIndexType(), claimsByOffset)
	return k
}

// quiet reports whether the core has no pending batches.
func (w *World) quiet() bool { return len(w.unwritten) == 0 && w.flushed == len(w.file) }

// Clone returns a copy. The engine never changes a World that it has cloned.
func (w *World) Clone() *World {
	if !w.quiet() && w.base != nil {
		c := w.base.Clone()
		for _, a := range w.since {
			if err := c.Apply(a); err != nil {
				panic(err) // the same action succeeded before
			}
		}
		return c
	}
	c := deep.Copy(w.plain, w)
	c.base, c.since = w, nil
	return c
}

// Fingerprint hashes the core, the host and the consumers. It omits the ledger, which follows from
// the log.
func (w *World) Fingerprint() uint64 { return deep.Sum(w.plain, w) }

func (w *World) consumerOf(c *group.Consumer) int {
	return slices.IndexFunc(w.consumers, func(x *consumer) bool { return x.member == c })
}
