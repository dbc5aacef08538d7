// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// replicaSet is the part of a replica that depends on the shard's other copies. A [member] shares its
// shard with replicas on other brokers, and a [lone] copy is a set of one.
type replicaSet interface {
	turnRules
	leaderRules
}

// turnRules are the steps that a [replicaSet] adds to each turn, in order; see turn.go.
type turnRules interface {
	// start precedes the first turn.
	start()
	// receive takes the replica's input. If it reports that it has appended batches, the log is flushed
	// before advance.
	receive() (mustFlush bool)
	// advance decides whether the replica leads. It calls [Replica.startLeading] once it does.
	advance()
	// conclude acts on the faults of the turn, and completes [Replica.status]. If it returns a reason,
	// the replica ends.
	conclude() (end *code.Error)
	// finish stops the shard if the replica leads, in the last turn. The shard's inbox is closed.
	finish(why *code.Error)

	// mark returns the length of the log that is known to be flushed on a majority.
	mark() uint64
	// pause returns how long the set may go without a turn.
	pause() time.Duration
	// failure returns why the replica has ended by itself, and whether the cause is damage.
	failure() (damaged bool, failure error)
}

// leaderRules are what a leader asks of its [replicaSet], in the order of lead.go.
type leaderRules interface {
	// quorum returns how much a majority holds. If established is false, the shard must not serve yet.
	quorum() (q shard.Quorum, established bool)
	// followersFlushed is [replica.Core.FollowersFlushed].
	followersFlushed() uint64
	// afterCommit follows each commit, which began at now in the shard's time (us), and at began on
	// the broker's clock for intervals.
	afterCommit(now int64, began time.Time)
	// pausesRequests reports whether new requests must stay in the inbox.
	pausesRequests() bool
	// roundLimit returns the most bytes that the next round may take.
	roundLimit() int
	// dropOldest deletes old segments if the disks lack space for so many bytes.
	dropOldest(now, bytes int64)
	// checkSpace reports whether records must be refused, and whether any copy's disk is full.
	checkSpace() (refuse, anyFull bool)
	// mayBufferAppends reports whether a small append may stay in memory while only the journal has it.
	mayBufferAppends() bool
	// afterAppend passes on the result of an append.
	afterAppend(now int64, a appended)
	// flush flushes what the turn has requested, or starts to.
	flush()
}
