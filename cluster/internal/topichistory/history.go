// SPDX-License-Identifier: Apache-2.0

// Package topichistory records what Kafka clients observe of one topic, and compares it with the
// records that the topic holds.
//
// Unlike [margay.dev/cluster/internal/history], a [History] allows for producers that are not idempotent,
// for compaction, and for a topic that is deleted and created again while its clients run.
package topichistory

import "sync"

// Position is the partition and offset of a record.
type Position struct {
	Partition int32
	Offset    int64
}

// Record is a record at its position. Its value must be unique within a history.
type Record struct {
	Position
	Key, Value string
}

// History is the history of one topic. Its methods are safe for concurrent use.
type History struct {
	// Topic names the topic in violations.
	Topic string
	// Compacted excuses a missing record if a later one has its key.
	Compacted bool

	mu        sync.Mutex
	writes    map[string]*write // by value
	events    []event           // since the topic was last created
	recreated bool
}

// write is a record that was handed to a producer.
type write struct {
	number     int // in the order of all writes
	idempotent bool
	sends      int
}

type eventKind uint8

const (
	acknowledged eventKind = iota
	delivered
	committed
)

type event struct {
	kind   eventKind
	client string
	Record
}

// Begin records that a producer was given a value. If the producer is idempotent, the value may be
// stored once. Otherwise it may be stored once for each call of [History.Sent].
func (h *History) Begin(value string, idempotent bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.writes == nil {
		h.writes = map[string]*write{}
	}
	h.writes[value] = &write{number: len(h.writes), idempotent: idempotent}
}

// Sent records that a producer is about to write a value to a connection.
func (h *History) Sent(value string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if w := h.writes[value]; w != nil {
		w.sends++
	}
}

// Acknowledged records the position that a producer was given for a record.
func (h *History) Acknowledged(producer string, r Record) { h.add(acknowledged, producer, r) }

// Delivered records that a consumer received a record. The members of a group share one name.
func (h *History) Delivered(consumer string, r Record) { h.add(delivered, consumer, r) }

// Committed records the acknowledgement of a commit that covers a record. The consumer must not
// receive the record again.
func (h *History) Committed(consumer string, r Record) { h.add(committed, consumer, r) }

func (h *History) add(kind eventKind, client string, r Record) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events = append(h.events, event{kind, client, r})
}

// Recreate forgets the events so far. Call it just before the topic is deleted and created again.
// In each partition, a client may then observe the old topic until it first observes the new one.
func (h *History) Recreate() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events, h.recreated = nil, true
}

// Len returns the number of events since the topic was last created.
func (h *History) Len() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.events)
}
