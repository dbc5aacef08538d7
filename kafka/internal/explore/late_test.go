// SPDX-License-Identifier: Apache-2.0

package explore

import (
	"sync"

	"margay.dev/kafka/internal/txn"
)

// window is an interleaving in which a late request reaches a later transaction, as in Kafka 3.6. Its
// receiver has not seen the producer on a newer connection, and so cannot tell it from a current one.
// docs/reference/kafka.md lists them. A violation on any other path fails the search.
type window string

const (
	abandonedBatch   window = "an abandoned batch arrives before the next transaction's first"
	abandonedOffsets window = "abandoned offsets arrive before the next transaction's"
	movedCoordinator window = "a request arrives at a new coordinator before any from a newer connection"
)

// sharedWithKafka holds each window in which a search has found a violation.
var sharedWithKafka sync.Map

// The receivers of a producer's requests. The first two are the shards.
const (
	atCoordinator = 2 + iota
	atGroup
	receivers
)

// lateRequests tracks what each receiver can know of the producer's connections. It does not use the
// floors of the cores, which it checks.
type lateRequests struct {
	seen   [receivers]sighting
	window window // the first that this path has entered
}

type sighting struct {
	identity   txn.Identity
	connection uint64
}

func (l *lateRequests) forget(receiver int) { l.seen[receiver] = sighting{} }

// noteArrival records that a message is about to be served.
func (w *world) noteArrival(m message) {
	if m.kind == initProducer || m.kind >= response {
		return
	}
	receiver, entered := atCoordinator, movedCoordinator
	switch {
	case m.kind == produce && m.abandoned:
		receiver, entered = m.shard, abandonedBatch
	case m.kind == produce: // its retry has been staged, so its sequence gives it away
		receiver, entered = m.shard, ""
	case m.kind == commitOffsets && m.abandoned:
		receiver, entered = atGroup, abandonedOffsets
	case m.kind == commitOffsets:
		receiver = atGroup
	}
	seen, p := &w.late.seen[receiver], &w.producer
	if m.identity != p.identity || (seen.identity == m.identity && m.connection < seen.connection) {
		return
	}
	*seen = sighting{m.identity, m.connection}
	ended := m.attempt < len(p.attempts)-1 || p.finished
	if ended && w.late.window == "" {
		w.late.window = entered
	}
}

// excused reports whether the path has a violation that Kafka 3.6 would also have.
func (w *world) excused() bool { return w.failure != "" && w.late.window != "" }
