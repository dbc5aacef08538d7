// SPDX-License-Identifier: Apache-2.0

// Package history records publishes, their outcomes and the records that readers received, and
// reports each guarantee that the history violates.
package history

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sync"
)

// Shard names one shard of one log.
type Shard struct {
	Log    string
	Number uint32
}

// Digest identifies a record's key and value. It matches a record that was read to the attempt that
// wrote it, so it must be unique within a history: give every value a counter.
type Digest [16]byte

// Sum digests a record. A nil value (a tombstone) and an empty one differ, so do a nil and an empty key.
func Sum(key, value []byte) Digest {
	h := sha256.New()
	for _, part := range [][]byte{key, value} {
		size := [8]byte{}
		if part == nil {
			size[7] = 0xff // no length reaches this far
		} else {
			binary.LittleEndian.PutUint64(size[:], uint64(len(part)))
		}
		h.Write(size[:])
		h.Write(part)
	}
	var d Digest
	copy(d[:], h.Sum(nil))
	return d
}

// Outcome is the result of an attempt, as reported to the client.
type Outcome uint8

// Unknown is the zero value: an attempt without a response may have been applied, like one whose
// error has the class unknown.
const (
	Unknown Outcome = iota
	Acked
	Refused
	Fatal
)

var outcomes = [...]string{Unknown: "unknown", Acked: "acked", Refused: "refused", Fatal: "fatal"}

func (o Outcome) String() string {
	if int(o) < len(outcomes) {
		return outcomes[o]
	}
	return "invalid"
}

// Attempt is one thing that a client tried to store.
type Attempt struct {
	Client string // client name, for violation messages
	Op     string // for violation messages: "publish", "put", "push"
	// Producer groups attempts that must be stored in the order in which they began, per shard.
	// Leave it empty if several goroutines publish at once: then only the responses order them.
	Producer string
	Key      string // used in messages and compared with reads; empty if there is no key
	Digest   Digest
	// MayRepeat is set if the client retried without idempotence, so that one attempt may be stored
	// more than once.
	MayRepeat bool
	// If makes the attempt conditional on the key's version: one above the offset of its newest
	// record, or 0 for none.
	If *Version
	// Tombstone is set if the record leaves its key without a version.
	Tombstone bool
}

// Version of a key.
type Version uint64

// Answer is how an attempt ended.
type Answer struct {
	Outcome Outcome
	// The rest is read for Acked only.
	Shard      Shard
	Offset     uint64
	Generation uint64 // 0: not known
	Duplicate  bool   // the broker already had the record, at Offset
	// Weak marks an acknowledgement too weak for this run's faults (not flushed, or not committed).
	// The record may be lost and its offset reused.
	Weak bool
	// Somewhere marks an acknowledgement without an offset. Shard is used, Offset is not.
	Somewhere bool
	// Have is the key's version as reported when a conditional attempt was refused.
	Have *Version
}

// Record is a record that a reader received.
type Record struct {
	Shard  Shard
	Offset uint64
	Key    string
	Digest Digest
	// Generation in which it was appended, or 0 if unknown. It distinguishes the records at one
	// offset before and after an allowed loss.
	Generation uint64
}

// ID names an attempt of one Recorder.
type ID int

// Recorder collects a history. Its methods may be called from many goroutines. A call that returns
// before another begins is ordered before it; concurrent calls are ordered arbitrarily.
type Recorder struct {
	mu       sync.Mutex
	moment   int
	attempts []attempt
	readers  []*reader // in order of first mention, so that two checks of one history report alike
	byName   map[string]*reader
	audits   []audit
	cuts     []cut
	cursors  []cursorEvent
	starts   []startEvent
}

type attempt struct {
	Attempt
	Answer
	began, ended int // moments; ended is 0 until the response
}

type reader struct {
	name     string
	filtered bool
	events   []event
}

type event struct {
	kind   eventKind
	record Record // shard and offset of a start or gap
	to     uint64 // exclusive end of a gap
}

type eventKind uint8

const (
	eventRead eventKind = iota
	eventStart
	eventGap
)

type audit struct {
	reader   string
	shard    Shard
	from, to uint64
}

// Begin records an attempt. Call it before the request leaves.
func (r *Recorder) Begin(a Attempt) ID {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.moment++
	r.attempts = append(r.attempts, attempt{Attempt: a, began: r.moment})
	return ID(len(r.attempts) - 1)
}

// End records an attempt's result. Call it after the response arrives. An attempt without End
// counts as unknown.
func (r *Recorder) End(id ID, a Answer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.moment++
	r.attempts[id].Answer = a
	r.attempts[id].ended = r.moment
}

// Start records that a reader's subscription to a shard begins at offset, which must be that of its
// first record. After a reconnection, offset must be the reader's previous position. A reader that
// seeks needs a new name.
func (r *Recorder) Start(name string, s Shard, offset uint64) {
	r.add(name, event{kind: eventStart, record: Record{Shard: s, Offset: offset}})
}

// Read records a record that a reader received. Call it in the order of receipt.
func (r *Recorder) Read(name string, rec Record) {
	r.add(name, event{kind: eventRead, record: rec})
}

// Gap records that a reader received a gap for the offsets [from, to).
func (r *Recorder) Gap(name string, s Shard, from, to uint64) {
	r.add(name, event{kind: eventGap, record: Record{Shard: s, Offset: from}, to: to})
}

// Filtered marks a reader as filtered: it may skip offsets without a gap.
func (r *Recorder) Filtered(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reader(name).filtered = true
}

// Audit records that a reader read a whole shard, from its first retained offset to its end
// (exclusive), after the last response and after the last fault healed. Only an audit can show that
// a record is lost.
func (r *Recorder) Audit(name string, s Shard, from, to uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reader(name)
	r.audits = append(r.audits, audit{reader: name, shard: s, from: from, to: to})
}

// Counts returns how many attempts ended in each outcome and how many records were read: a run that acknowledged
// nothing proves nothing.
func (r *Recorder) Counts() (byOutcome map[Outcome]int, reads int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	byOutcome = make(map[Outcome]int, len(outcomes))
	for i := range r.attempts {
		byOutcome[r.attempts[i].Outcome]++
	}
	for _, rd := range r.readers {
		for _, e := range rd.events {
			if e.kind == eventRead {
				reads++
			}
		}
	}
	return byOutcome, reads
}

// Check returns every violation that the history shows so far, none if it keeps every promise.
func (r *Recorder) Check() []Violation {
	r.mu.Lock()
	c := checker{
		attempts: slices.Clone(r.attempts), audits: slices.Clone(r.audits), cuts: slices.Clone(r.cuts),
		cursors: slices.Clone(r.cursors), starts: slices.Clone(r.starts),
	}
	for _, rd := range r.readers {
		c.readers = append(c.readers, &reader{name: rd.name, filtered: rd.filtered, events: slices.Clip(rd.events)})
	}
	r.mu.Unlock()
	return c.check()
}

func (r *Recorder) add(name string, e event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	rd := r.reader(name)
	rd.events = append(rd.events, e)
}

func (r *Recorder) reader(name string) *reader {
	rd, ok := r.byName[name]
	if !ok {
		rd = &reader{name: name}
		if r.byName == nil {
			r.byName = make(map[string]*reader)
		}
		r.byName[name] = rd
		r.readers = append(r.readers, rd)
	}
	return rd
}
