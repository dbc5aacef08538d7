// SPDX-License-Identifier: Apache-2.0

// Package queues models a shard with a consumer group for package explore. It drives the shipped
// core with every consumer action and fault, and checks the outcome against the log.
package queues

import (
	"strings"

	"margay.dev/wire/batch"
)

// Fault is a kind of event that does not occur in a run without failures. A [Setup] limits how
// often each may occur.
type Fault uint8

// The kinds of faults.
const (
	Nack       Fault = iota // a consumer nacks a message
	Reject                  // a consumer rejects a message
	Late                    // a consumer uses a stale or forged token
	Extend                  // a consumer extends a claim
	Timeout                 // a claim times out
	Die                     // a consumer's connection is lost
	Leave                   // a consumer leaves gracefully
	Crash                   // the node crashes, and keeps or loses unflushed batches
	WriteFails              // appended batches cannot be written
	Pause                   // the group is paused, and later resumed
	Seek                    // the group seeks to the log's start or end
	Reset                   // the group is reset
	Redrive                 // dead letters are redriven
	Discard                 // dead letters are discarded
	Cancel                  // a message is cancelled
	Reschedule              // a message is rescheduled, or its consumer postpones it
	Expire                  // messages have a TTL, and may expire
	Roll                    // a new segment begins; a restart replays only that one
	Trim                    // the log's first message is deleted
	Pair                    // an ack and a publish in one batch
	faults
)

var faultNames = [faults]string{
	"nack", "reject", "late", "extend", "timeout", "die", "leave", "crash", "write fails", "pause", "seek", "reset",
	"redrive", "discard", "cancel", "reschedule", "expire", "roll", "trim", "pair",
}

func (f Fault) String() string { return faultNames[f] }

// Faults lists all kinds.
func Faults() []Fault {
	all := make([]Fault, faults)
	for i := range all {
		all[i] = Fault(i)
	}
	return all
}

// Budget holds how often each fault may occur.
type Budget [faults]uint8

// Only returns a budget of n for each of the kinds.
func Only(n uint8, kinds ...Fault) (b Budget) {
	for _, f := range kinds {
		b[f] = n
	}
	return b
}

func (b Budget) String() string {
	var names []string
	for f, n := range b {
		if n > 0 {
			names = append(names, Fault(f).String())
		}
	}
	return strings.Join(names, " and ")
}

// Message is a message to publish. Times are in microseconds.
type Message struct {
	Key        string
	Delay, TTL int64
	Priority   uint8
}

// Setup configures the model.
type Setup struct {
	Messages  []Message
	Settings  batch.GroupSettings
	Consumers int
	Credit    int // per consumer
	// StartWindow is the number of claims from which a consumer's further messages are prefetched. If it is zero,
	// the consumers ask for no start, and have a handler for each message that they hold.
	StartWindow int
	Unsettled   bool // the log keeps messages until they are settled
	Ready       bool // start with all messages committed and the first consumer joined
	Faults      Budget
}
