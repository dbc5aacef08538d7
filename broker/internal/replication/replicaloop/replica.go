// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"cmp"
	"errors"
	"sync"
	"time"

	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/internal/shards/leader"
	"margay.dev/broker/internal/shards/scheduler"
	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/storage/keyindex"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Replica is this broker's copy of one shard. It owns the log. While it leads, it also runs a
// [leader.Loop], which is discarded when the generation ends.
type Replica struct {
	ref      control.ShardRef
	pool     *Pool
	store    *logstore.Store
	task     *scheduler.Task // nil in a simulation
	wake     shardloop.Waker
	onStatus func(Status)

	// The turns write shard and shown under mu, and may read them without it.
	mu     sync.Mutex
	next   shardConfig  // newest settings and assignment from the host
	closed *code.Error  // why the replica must end, or nil
	shard  *leader.Loop // the shard that the replica leads, or nil
	shown  Copy         // the log as other goroutines may read it

	// Owned by the turns, which never overlap.
	set         replicaSet // what depends on the other copies
	log         localLog
	notes       noteKeeper
	erased      erasedCopies
	leadership  leadership // progress as the leader; valid only while the replica leads
	awaitsFlush bool       // no step runs until the flush in flight has ended
	midTurn     bool       // the next step is the second half of a turn
	status      Status     // status at the end of this turn
	reported    Status     // status last passed to onStatus
}

// shardConfig is a shard's settings, leader and members, from the catalog or a peer.
type shardConfig struct {
	settings *control.Log
	assigned brokerapi.Assignment
}

// Status is what the host needs to know for routing and health.
type Status struct {
	Serving    *leader.Shard // nil unless the replica leads, and clients may use the shard
	Generation uint64        // generation of Serving; zero if that is nil
	Lost       string        // why the copy no longer counts, or ""
	Waiting    string        // why the log cannot be opened, or ""
}

// Leftover is what a replica leaves for the shard's next replica in this process.
type Leftover struct {
	Memory     storage.Log // a memory log, which outlives its replica; otherwise nil
	TruncateTo *uint64     // after a failed flush, the length known to be durable
}

// Result is how a replica has ended.
type Result struct {
	Leftover
	// Failure is why a lone copy has ended by itself, or nil. A member stays, and recovers in its set.
	Failure error
	Damaged bool // opening the log again cannot help
}

// Copy is a log that this broker has open, as a leader or a follower. The caller may only read it,
// and reads fail once the broker has closed it.
type Copy struct {
	Ref  control.ShardRef
	Log  storage.Log
	Mark uint64 // length known to be committed and flushed; on a follower it trails the leader's
}

// DiskBytes returns the size of the copy's segments, or 0 if it is held in memory.
func (c Copy) DiskBytes() (n int64) {
	if _, inMemory := c.Log.(*storage.Memory); inMemory {
		return 0
	}
	for _, s := range c.Log.Segments() {
		n += s.Bytes
	}
	return n
}

// Assign passes the newest settings and assignment to the replica. If it leads, the settings apply to
// every request that arrives afterwards. Assign is safe for concurrent use, and does not block.
func (r *Replica) Assign(l *control.Log, a brokerapi.Assignment) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := shardConfig{l, a}
	if r.next == next {
		return
	}
	r.next = next
	if r.shard != nil {
		r.shard.Update(l)
	}
	r.wake.Signal()
}

// Close makes the replica end in its next turn. If it leads, later requests are refused with why. The
// first reason applies. Close is safe for concurrent use, and does not block.
func (r *Replica) Close(why *code.Error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = cmp.Or(r.closed, why)
	if r.shard != nil {
		r.shard.Close(r.closed)
	}
	r.wake.Signal()
}

// Done is closed when the last turn has ended. A simulation must not call it.
func (r *Replica) Done() <-chan struct{} { return r.task.Done() }

// Result may be called once the last turn has ended.
func (r *Replica) Result() Result {
	damaged, failure := r.set.failure()
	return Result{Memory: r.log.stored, TruncateTo: r.log.truncateTo, Failure: failure, Damaged: damaged}
}

// Inspect returns the log, or nil if it is closed, and the length known to be committed. Only a
// simulation may call it, between turns.
func (r *Replica) Inspect() (log storage.Log, mark uint64) { return r.log.stored, r.set.mark() }

// input returns the newest assignment, and the reason if the replica must end.
func (r *Replica) input() (next shardConfig, closed *code.Error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.next, r.closed
}

// setShard records the shard that the replica leads, or nil. A new shard gets the settings that have
// changed while it opened.
func (r *Replica) setShard(s *leader.Loop) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.shard = s
	if s != nil {
		s.Update(r.next.settings)
	}
}

// show publishes the log and its committed length to [Pool.Copies].
func (r *Replica) show(mark uint64) {
	next := Copy{Ref: r.ref, Log: r.log.stored, Mark: mark}
	if next == r.shown {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.shown = next
}

func (r *Replica) copy() Copy {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.shown
}

// A busy log deletes segments all the time, and each erasure rewrites the journal. So many deletions share one.
const (
	// journalKeepsDeleted is how long the journal may keep the records of a deleted segment.
	journalKeepsDeleted = 10 * time.Minute
	// journalShare is the part of a cache's longest compaction lag that also limits this time.
	journalShare = 16
)

// erasedCopies is what [Replica.eraseCopies] has last acted on.
type erasedCopies struct {
	start    uint64 // sequence at which the files begin
	settings *control.Log
}

// eraseCopies has the journal's copies of deleted segments erased. If the log is a cache with a longest compaction
// lag, it also removes a stale snapshot of the keys. A follower does not know why the start has moved, so every
// move counts.
func (r *Replica) eraseCopies() {
	if r.log.memory {
		return
	}
	next, _ := r.input()
	start := r.log.state().StartSequence
	if start == 0 || r.erased == (erasedCopies{start, next.settings}) {
		return
	}
	r.erased = erasedCopies{start, next.settings}
	r.store.EraseJournalWithin(journalKeepsDeleted)
	lag := next.settings.MaxCompactionLag()
	if next.settings.Keep != control.KeepNewest || lag == 0 {
		return
	}
	r.store.EraseJournalWithin(lag / journalShare)
	r.wake.MayBlock()
	err := keyindex.DropStale(r.log.opts.FS, r.log.opts.Dir, start)
	if err != nil && !errors.Is(err, keyindex.ErrSaving) { // a save checks its own snapshot
		r.log.opts.Logger.Warn("cannot remove a stale snapshot of the keys", "shard", r.ref.Shard, "error", err)
	}
}
