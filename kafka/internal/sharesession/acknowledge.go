// SPDX-License-Identifier: Apache-2.0

package sharesession

import (
	"slices"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// The types of acknowledgement.
const (
	Gap     int8 = 0 // the client found no record at the offset
	Accept  int8 = 1
	Release int8 = 2
	Reject  int8 = 3
	Renew   int8 = 4
)

// Batch acknowledges a range of offsets.
type Batch struct {
	First, Last int64
	Types       []int8 // one for all offsets, or one for each
}

func (b *Batch) typeOf(offset uint64) int8 {
	if len(b.Types) == 1 {
		return b.Types[0]
	}
	return b.Types[offset-uint64(b.First)]
}

// Terms holds what the meaning of an acknowledgement depends on.
type Terms struct {
	MayRenew bool // the request has IsRenewAck
	Closing  bool // the request closes the session
	// RenewedUntil returns when a claim of the lane expires if it is renewed now.
	RenewedUntil func(LaneID) time.Time
}

// Settlement is what one shard must do for the claims of one origin.
type Settlement struct {
	Origin
	Runs    []wire.SettleRun
	Renewed []batch.SettledToken
}

// Acknowledge ends or renews the claims that the batches name, and returns the settlements to send.
//
// If the batches are malformed, it changes nothing, and returns INVALID_REQUEST. If they name an offset
// without a claim, it returns the settlements of the others, and INVALID_RECORD_STATE.
func (s *Session) Acknowledge(p Partition, batches []Batch, terms Terms) ([]Settlement, *errcode.Error) {
	named, refusal := validate(batches, terms.MayRenew)
	if refusal != nil {
		return nil, refusal
	}
	var settlements []Settlement
	// This walks the claims, which are bounded. A batch may span any number of offsets.
	kept := s.claims[p][:0]
	for _, c := range s.claims[p] {
		for len(batches) > 0 && uint64(batches[0].Last) < c.Offset {
			batches = batches[1:]
		}
		if len(batches) == 0 || c.Offset < uint64(batches[0].First) {
			kept = append(kept, c)
			continue
		}
		named--
		i := slices.IndexFunc(settlements, func(x Settlement) bool { return x.Origin == c.Origin })
		if i < 0 {
			i = len(settlements)
			settlements = append(settlements, Settlement{Origin: c.Origin})
		}
		kind := batches[0].typeOf(c.Offset)
		if kind != Renew {
			settlements[i].add(&c, kind, terms.Closing)
			continue
		}
		settlements[i].Renewed = append(settlements[i].Renewed, batch.SettledToken{HandOut: c.HandOut, Offset: c.Offset})
		c.Expires = terms.RenewedUntil(c.Lane)
		kept = append(kept, c)
	}
	s.keep(p, kept)
	if named > 0 {
		return settlements, NotHeld(named)
	}
	return settlements, nil
}

// NotHeld returns the error for acknowledged offsets that have no claim.
func NotHeld(offsets uint64) *errcode.Error {
	return errcode.New(errcode.InvalidRecordState, "the member holds no lock on %d of the acknowledged records: it may have expired", offsets)
}

// validate returns the number of offsets that the batches name.
func validate(batches []Batch, mayRenew bool) (named uint64, _ *errcode.Error) {
	previous := int64(-1)
	for _, b := range batches {
		if b.First <= previous || b.Last < b.First {
			return 0, errcode.New(errcode.InvalidRequest, "the acknowledged offsets %d to %d do not ascend from those before them", b.First, b.Last)
		}
		previous = b.Last
		count := uint64(b.Last-b.First) + 1
		named += count
		if len(b.Types) != 1 && uint64(len(b.Types)) != count {
			return 0, errcode.New(errcode.InvalidRequest, "an acknowledgement of %d offsets has %d types", count, len(b.Types))
		}
		for _, kind := range b.Types {
			switch {
			case kind < Gap || kind > Renew:
				return 0, errcode.New(errcode.InvalidRequest, "%d is no type of acknowledgement", kind)
			case kind == Renew && !mayRenew:
				return 0, errcode.New(errcode.InvalidRequest, "a renewal needs IsRenewAck")
			}
		}
	}
	return named, nil
}

// add appends the settlement of one claim.
func (x *Settlement) add(c *Claim, kind int8, closing bool) {
	op, reason := operation(kind, closing)
	if n := len(x.Runs); n > 0 {
		last := &x.Runs[n-1]
		follows := last.Offset+uint64(last.Count) == c.Offset && last.HandOut+uint64(last.Count) == c.HandOut
		if follows && last.Op == op && last.Reason == reason {
			last.Count++
			return
		}
	}
	x.Runs = append(x.Runs, wire.SettleRun{Op: op, HandOut: c.HandOut, Offset: c.Offset, Count: 1, Reason: reason})
}

// operation translates any type but [Renew].
func operation(kind int8, closing bool) (op wire.SettleOp, reason string) {
	switch {
	case kind == Accept:
		return wire.SettleAck, ""
	case kind == Reject:
		return wire.SettleReject, "rejected by a Kafka client"
	case closing: // clients release the records that they have fetched, and the application has not seen
		return wire.SettleRelease, ""
	case kind == Gap: // every acquired offset has a record, which an ack would lose
		return wire.SettleNack, "a Kafka client could not read it"
	default: // the delivery count must rise, or a record that always fails would never end
		return wire.SettleNack, "released by a Kafka client"
	}
}
