// SPDX-License-Identifier: Apache-2.0

// Package copyfeed sends the committed batches of many shards to a remote copy, such as a standby.
//
// The client drives a [Feed] by requesting rounds. A round compares each shard's view with what was sent,
// and reads the difference from the files. Shards know nothing of the feed, so it cannot delay a commit
// or a deletion. docs/formats/frames.md describes the events.
package copyfeed

import (
	"errors"
	"iter"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	// readBytes is what one shard sends before the next has its turn, unless a batch is larger.
	readBytes = 256 << 10
	// roundTime ends a round in which some shards are far behind, so that the others stay current.
	roundTime = 200 * time.Millisecond
	maxShards = 1 << 18
)

// Source is a shard under one leader. [margay.dev/broker/internal/leader.Source] documents the methods.
type Source interface {
	View() (*shard.View, error)
	Lineage(*shard.View) shard.Lineage
	Files() (first uint64, gaps []storage.Gap)
	Read(buf []byte, from, until uint64, history bool) ([]byte, error)
}

// Feed is the state of one lane. It is not safe for concurrent use.
type Feed struct {
	shards map[control.ShardRef]*cursor
	buf    []byte
}

// New returns a feed without shards.
func New() *Feed {
	return &Feed{shards: map[control.ShardRef]*cursor{}, buf: make([]byte, readBytes)}
}

// Add adds a shard, or replaces its position. source is nil if this broker does not lead the shard.
func (f *Feed) Add(from *wire.CopyFrom, source Source) error {
	if len(f.shards) >= maxShards {
		return code.New(code.TooMany, "a feed is limited to %d shards", maxShards)
	}
	ref := control.ShardRef{Log: from.Log, Shard: from.Shard}
	f.shards[ref] = &cursor{from: *from, source: source, next: from.Sequence}
	return nil
}

// Remove removes a shard, if the feed has it.
func (f *Feed) Remove(ref control.ShardRef) { delete(f.shards, ref) }

// round is one call of [Feed.Round].
type round struct {
	stamp uint64
	buf   []byte
	emit  func(*wire.CopyEvent) error
	err   error // the first error of emit
}

func (r *round) send(e wire.CopyEvent) {
	if r.err == nil {
		r.err = r.emit(&e)
	}
}

// Round passes the events of one round to emit. Each is valid only during the call. led lists the shards
// to offer. Round fails only if emit does, and the feed must then be discarded.
func (f *Feed) Round(request *wire.CopyRound, led iter.Seq2[control.ShardRef, Source], emit func(*wire.CopyEvent) error) error {
	r := &round{stamp: request.Stamp, buf: f.buf, emit: emit}
	if request.Offers {
		f.offer(r, led)
	}
	deadline := time.Now().Add(roundTime)
	// Every shard gets one step, whatever the time: the client takes silence to mean "unchanged".
	var behind []*cursor
	for _, c := range f.shards {
		if more := f.step(r, c); more {
			behind = append(behind, c)
		}
	}
	for len(behind) > 0 && time.Now().Before(deadline) {
		c := behind[0]
		behind = behind[1:]
		if more := f.step(r, c); more {
			behind = append(behind, c)
		}
	}
	r.send(wire.CopyEvent{Kind: wire.FeedRoundEnd, Stamp: r.stamp})
	return r.err
}

func (f *Feed) offer(r *round, led iter.Seq2[control.ShardRef, Source]) {
	for ref, source := range led {
		if f.shards[ref] != nil {
			continue
		}
		if v, err := source.View(); err == nil {
			offer := offerOf(v, source)
			r.send(wire.CopyEvent{Kind: wire.FeedOffer, Log: ref.Log, Shard: ref.Shard, Value: v.Generation, Data: offer.Append(r.buf[:0])})
		}
	}
}

func offerOf(v *shard.View, source Source) wire.CopyOffer {
	o := wire.CopyOffer{Start: v.Start.Sequence, StartOffset: v.Start.Offset, Earliest: v.Earliest, LastLoss: v.LastLoss}
	// The gaps before the log's start count too: a copy may still hold those batches.
	first, gaps := source.Files()
	var listed shard.Repairs
	for _, g := range gaps {
		o.Repairs = append(o.Repairs, [2]uint64{g.FromSequence, g.ToSequence})
		listed = listed.With(g.FromSequence, g.ToSequence)
	}
	// This copy lacks the gaps from before it was built. They are somewhere in the range, and before its files.
	if v.Repairs != listed && v.Repairs.From < first {
		o.Repairs = append(o.Repairs, [2]uint64{v.Repairs.From, min(v.Repairs.To, first)})
	}
	return o
}

// step advances one shard, and reports whether it has more to send. A failure removes only that shard.
func (f *Feed) step(r *round, c *cursor) (more bool) {
	if r.err != nil {
		return false
	}
	err := c.step(r)
	if err == nil {
		return !c.current
	}
	kind := wire.FeedEnded
	if errors.Is(err, errDiverged) {
		kind = wire.FeedDiverged
	}
	c.send(r, wire.CopyEvent{Kind: kind, Data: []byte(err.Error())})
	f.Remove(control.ShardRef{Log: c.from.Log, Shard: c.from.Shard})
	return false
}
