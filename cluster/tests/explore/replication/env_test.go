// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/cluster/tests/explore/deep"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
)

// entry is a batch of the model.
type entry struct {
	generation uint16
	value      byte // tells the batches of one generation apart
	partial    byte // 1 for the first of a checkpoint's two batches
}

// disk is a node's storage. Clones share entries, so it is never modified in place.
type disk struct {
	start, flushed uint64
	entries        []entry
	promised       uint64
}

func (d *disk) length() uint64 { return d.start + uint64(len(d.entries)) }

func (d *disk) at(sequence uint64) entry { return d.entries[sequence-d.start] }

func (d *disk) State() replica.LogState {
	if len(d.entries) == 0 {
		return replica.LogState{}
	}
	end := brokerapi.Position{Generation: uint64(d.at(d.length() - 1).generation), Length: d.length()}
	return replica.LogState{Start: d.start, End: end, Flushed: d.flushed}
}

func (d *disk) GenerationAt(sequence uint64) (uint64, error) {
	return uint64(d.at(sequence).generation), nil
}

// Read returns one batch, so that a follower can stop after any of them. The core does not parse it.
func (d *disk) Read(sequence uint64) ([]batch.Batch, error) {
	e := d.at(sequence)
	return []batch.Batch{{byte(sequence), byte(e.generation >> 8), byte(e.generation), e.value, e.partial}}, nil
}

func (d *disk) Append(batches []batch.Batch) error {
	for _, b := range batches {
		sequence := uint64(b[0])
		if len(d.entries) == 0 {
			d.start, d.flushed = sequence, sequence
		}
		if sequence != d.length() {
			panic(fmt.Sprintf("batch %d appended to a log of length %d", sequence, d.length()))
		}
		d.add(entry{uint16(b[1])<<8 | uint16(b[2]), b[3], b[4]})
	}
	return nil
}

func (d *disk) add(e entry) {
	if n := len(d.entries); n > 0 && d.entries[n-1].partial == 1 && d.entries[n-1].generation != e.generation {
		panic("batch appended inside a checkpoint")
	}
	d.entries = push(d.entries, e)
}

func (d *disk) Flush() error {
	if len(d.entries) > 0 {
		d.flushed = d.length() - uint64(d.at(d.length()-1).partial)
	}
	return nil
}

func (d *disk) Truncate(length uint64) error {
	if length == d.start {
		return d.Erase()
	}
	d.entries, d.flushed = d.entries[:length-d.start], min(d.flushed, length)
	return nil
}

func (d *disk) Erase() error {
	*d = disk{promised: d.promised}
	return nil
}

func (d *disk) DropBefore(sequence uint64) {
	d.start, d.entries = sequence, d.entries[sequence-d.start:]
}

func (d *disk) Promise(generation uint64) error {
	d.promised = max(d.promised, generation)
	return nil
}

// push appends without writing to an array that a clone may share.
func push[T any](s []T, v T) []T { return append(slices.Clip(s), v) }

// session is the connection that one node dialed to another.
type session struct {
	id                  uint64
	requests, responses []*replica.Message
	leases              replica.Leases // at the dialing end
	lastPing            time.Duration  // at the other end
}

func (s *session) idle() bool { return len(s.requests)+len(s.responses) == 0 }

// reconnect loses the messages in flight.
func (s *session) reconnect() { *s = session{id: s.id + 1, lastPing: s.lastPing} }

// commit is a committed batch and the generation of the leader that committed it.
type commit struct {
	entry
	by uint64
}

// kinds is not safe for concurrent use, so the tests do not run in parallel.
var kinds = deep.New()
