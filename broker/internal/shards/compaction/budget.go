// SPDX-License-Identifier: Apache-2.0

package compaction

import (
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/broker/internal/reading/hot"
	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

const (
	// maxErasures limits the surveys and steps of erasures that a broker runs at once. Each has its own buffers.
	maxErasures = 8
	// stallLimit is how long the shards wait for reservations whose holders do not advance. A shard that cannot
	// commit would otherwise stop all compaction.
	stallLimit = 10 * time.Second
	// A step's promise exceeds its need by one part in marginShare. The journal and the writers' preallocation ignore
	// promises, and each takes up to a sixteenth of the free space. A step that stopped for them would free nothing.
	marginShare = 6
	// followerDelay is how long a follower may take to delete a compacted segment, and to report that.
	followerDelay = 3 * time.Second
)

// Budget adds up the reservations of a broker's shards. The zero value has none. It is safe for concurrent use.
type Budget struct {
	mu sync.Mutex
	// The two kinds do not wait for each other. Compaction by size never ends on a busy broker, and must not wait
	// for a whole erasure on a nearly full disk.
	erasures, bySize reserved
}

// reserved is the sum of the reservations of one kind.
type reserved struct {
	holders      int
	disk, memory int64
	promised     int64     // what the disk still keeps free; zero for compaction by size
	advancedAt   time.Time // when a holder last began or wrote
	wroteAt      time.Time // when a holder last wrote
}

// Reservation is one shard's share of a [Budget]. Only the shard's loop may call its exported methods.
type Reservation struct {
	Budget *Budget
	Space  *diskspace.Space
	Memory *hot.KeyMemory
	Clock  func() time.Time
	// Copies is the number of the shard's replicas, and at least 1. A broker also stores what the leaders on other
	// brokers relocate, and cannot see their reservations. So each leader counts its need once for each copy, which
	// suffices if the brokers have about the same number of leaders.
	Copies int64
	// FollowerSpare is the fewest free bytes that a follower has reported above its reserve, or math.MaxInt64.
	FollowerSpare int64
	// AbsentFollower is the value for [shard.Spare.Absent].
	AbsentFollower string

	from     *reserved // the sum that includes need; nil without a reservation
	need     shard.Need
	promised int64 // bytes that the disk keeps free for the rest of the step
	denied   bool  // the core has asked for a turn since the last Spare, and not got it

	replicaFull atomic.Bool // the shard is replicated, and a member's disk is full
}

// usable returns the part of a free budget that an erasure may take. The rest is for the writes meanwhile.
func usable(free int64) int64 { return free - free/8 }

func (r *Reservation) freeMemory() int64 { return r.Memory.Limit() - r.Memory.Used() }

// Spare returns the value for the next [shard.Tick].
func (r *Reservation) Spare() *shard.Spare {
	r.denied = false
	r.Budget.mu.Lock()
	defer r.Budget.mu.Unlock()
	disk := r.Space.Spare() + r.Budget.erasures.disk + r.Budget.erasures.disk/marginShare
	// After a step, a follower's report is too low for a while. It then only delays the next step; see hasTurn.
	if r.Clock().Sub(r.Budget.erasures.wroteAt) > followerDelay {
		disk = min(disk, r.FollowerSpare)
	}
	return &shard.Spare{
		Disk: usable(disk) / (marginShare + 1) * marginShare / r.Copies, Memory: usable(r.freeMemory()),
		Absent: r.AbsentFollower, Reserver: r,
	}
}

// Denied reports whether the latest [shard.Tick] has waited for a turn.
func (r *Reservation) Denied() bool { return r.denied }

// Reserve implements [shard.Reserver].
func (r *Reservation) Reserve(need shard.Need) bool {
	r.Release()
	if !r.take(need) {
		r.denied = true
		return false
	}
	// Without the promise, writers could take the space. The step would stop halfway, and its copies free nothing.
	r.Space.Promise(r.promised)
	return true
}

func (r *Reservation) take(need shard.Need) bool {
	r.Budget.mu.Lock()
	defer r.Budget.mu.Unlock()
	sum := &r.Budget.erasures
	if need.BySize {
		sum = &r.Budget.bySize
	}
	if !r.hasTurn(need, sum) {
		return false
	}
	r.from, r.need = sum, need
	if !need.BySize {
		r.promised = need.Disk + need.Disk/marginShare
	}
	sum.holders++
	sum.disk += need.Disk
	sum.memory += need.Memory
	sum.promised += r.promised
	sum.advancedAt = r.Clock()
	return true
}

// hasTurn reports whether a need may join the others of its kind. The caller holds the budget's lock.
func (r *Reservation) hasTurn(need shard.Need, others *reserved) bool {
	free := max(min(r.Space.Spare(), r.FollowerSpare), 0)
	switch {
	case !need.BySize && need.Disk*r.Copies > free:
		return false
	case need.Memory > 0 && others.memory+need.Memory > usable(r.freeMemory()):
		return false
	case r.Clock().Sub(others.advancedAt) > stallLimit:
		return true
	case !need.BySize && others.holders >= maxErasures:
		return false
	case need.Disk == 0, others.disk == 0:
		return true
	default: // concurrent steps leave half of the space to the writers
		return (others.disk+need.Disk)*r.Copies <= free/2
	}
}

// Release ends the reservation, if there is one.
func (r *Reservation) Release() {
	if r.from == nil {
		return
	}
	r.keepLess(r.promised)
	r.Budget.mu.Lock()
	defer r.Budget.mu.Unlock()
	r.from.holders--
	r.from.disk -= r.need.Disk
	r.from.memory -= r.need.Memory
	r.from = nil
}

// wrote takes the bytes of some copies off the promise, because the disk counts them now. It runs on the shard's loop.
func (r *Reservation) wrote(bytes int64) {
	if r.from == nil {
		return
	}
	r.keepLess(bytes)
	r.Budget.mu.Lock()
	defer r.Budget.mu.Unlock()
	r.from.wroteAt = r.Clock()
}

// keepLess takes bytes off the promise.
func (r *Reservation) keepLess(bytes int64) {
	bytes = min(bytes, r.promised)
	r.promised -= bytes
	r.Space.Promise(-bytes)
	r.Budget.mu.Lock()
	defer r.Budget.mu.Unlock()
	r.from.promised -= bytes
	r.from.advancedAt = r.Clock()
}

// ObserveDisks records whether the disk of any member is full.
func (r *Reservation) ObserveDisks(anyFull bool) { r.replicaFull.Store(anyFull && r.Copies > 1) }

// checkSpace returns an error if so many more bytes of an erasure could use a disk's reserve. A reservation does not
// bind other programs, or the leaders on other brokers. Any goroutine may call it.
func (r *Reservation) checkSpace(bytes int64) error {
	r.Budget.mu.Lock()
	defer r.Budget.mu.Unlock()
	if r.replicaFull.Load() || bytes > r.Space.Spare()+r.Budget.erasures.promised {
		return code.New(code.StorageFull, "a replica's disk has filled meanwhile: free some space, and compact again; no record was lost")
	}
	return nil
}
