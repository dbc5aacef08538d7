// SPDX-License-Identifier: Apache-2.0

// Package publish serves the commands that write records: pub, put, push and call. It turns flags,
// arguments and standard input into records, and reports their acknowledgements.
package publish

import (
	"fmt"
	"time"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/cli/terminal"
)

// Source reads the values that one run writes.
type Source struct {
	term     *terminal.Terminal
	encoders *registries.Schemas
}

// NewSource returns a Source that reads the standard input of term, and encodes with encoders.
func NewSource(term *terminal.Terminal, encoders *registries.Schemas) *Source {
	return &Source{term: term, encoders: encoders}
}

// ReachedByAck describes how durable the record is.
func ReachedByAck(ack client.Ack) string {
	s := " ("
	if ack.Duplicate {
		s += "duplicate, "
	}
	s += fmt.Sprintf("generation %d, on %s", ack.Generation, human.Count(ack.Replicas, "node"))
	if ack.Flushed {
		return s + ", flushed)"
	}
	return s + ", not flushed yet)"
}

// AckView is an acknowledged record in JSON.
type AckView struct {
	Line       uint64    `json:"line,omitempty"`
	Shard      uint32    `json:"shard"`
	Offset     uint64    `json:"offset"`
	Version    uint64    `json:"version"`
	Generation uint64    `json:"generation"`
	AppendTime time.Time `json:"append_time,omitzero"`
	Replicas   int       `json:"replicas"`
	Flushed    bool      `json:"flushed"`
	Committed  bool      `json:"committed"`
	Duplicate  bool      `json:"duplicate,omitempty"`
}

// ViewAck returns the JSON form of an acknowledgement. line is zero without --lines.
func ViewAck(line uint64, ack client.Ack) AckView {
	return AckView{
		Line: line, Shard: ack.Shard, Offset: ack.Offset, Version: ack.Version(), Generation: ack.Generation,
		AppendTime: ack.AppendTime.UTC(), Replicas: ack.Replicas,
		Flushed: ack.Flushed, Committed: ack.Committed, Duplicate: ack.Duplicate,
	}
}
