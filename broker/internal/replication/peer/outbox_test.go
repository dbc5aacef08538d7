// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/wire"
	"margay.dev/wire/control"
)

// tape is a lane in memory.
type tape struct{ bytes.Buffer }

func (t *tape) write(f wire.Frame) { t.Write(wire.AppendFrame(nil, 0, f)) }

func (*tape) flushed(func()) bool { return true }

func (t *tape) ReadHeader() (wire.Header, error) {
	var raw [wire.HeaderSize]byte
	if err := t.ReadBody(raw[:]); err != nil {
		return wire.Header{}, err
	}
	h, err := wire.ParseHeader(raw)
	if err == nil && int(h.Size) > t.Len() {
		err = io.ErrUnexpectedEOF
	}
	return h, err
}

func (t *tape) ReadBody(dst []byte) error {
	_, err := io.ReadFull(t, dst)
	return err
}

func (t *tape) reader(got func(*replica.Message), respond func(wire.Frame)) *reader {
	return &reader{lane: t, respond: respond, supplies: new(sync.Map), deliver: func(m *replica.Message, done func()) {
		got(m)
		done()
	}}
}

// drain delivers everything in an outbox, at a millisecond per piece.
func drain(t *testing.T, o *outbox, lane *tape, got func(*replica.Message)) {
	t.Helper()
	r := lane.reader(got, func(wire.Frame) {
		time.Sleep(time.Millisecond)
		if err := o.confirm(receipt{}); err != nil {
			t.Fatal(err)
		}
	})
	if err := r.run(t.Context()); !errors.Is(err, io.EOF) || o.held != 0 || len(o.flows) != 0 || r.partialBytes != 0 {
		t.Fatalf("%v, with %d bytes unsent and %d incomplete", err, o.held, r.partialBytes)
	}
}

// sized returns a valid message of about the given size.
func sized(shard, round uint32, size int) *replica.Message {
	return &replica.Message{
		Kind: replica.Release, Shard: control.ShardRef{Shard: shard}, Round: round,
		Election: &replica.Election{Successor: strings.Repeat("x", size)},
	}
}

func TestOutboxKeepsEachShardInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lane, rng := new(tape), rand.New(rand.NewPCG(1, 1))
		o := newOutbox(lane.write, lane.flushed)
		var sent, got [3]uint32
		send := func(shard uint32, size int) {
			if o.send(sized(shard, sent[shard], size)) {
				sent[shard]++
			}
		}
		send(0, maxWhole)
		send(1, maxWhole)
		for range 100 {
			send(rng.Uint32N(3), 1<<rng.IntN(14))
		}
		drain(t, o, lane, func(m *replica.Message) {
			shard := m.Shard.Shard
			if m.Round != got[shard] || (shard != 2 && got[2] != sent[2]) {
				t.Fatalf("message %d of shard %d arrived after %v", m.Round, shard, got)
			}
			got[shard]++
		})
		if got != sent {
			t.Errorf("%v of %v arrived", got, sent)
		}
	})
}

func TestFullOutboxTakesSmallMessagesAndDiscardsAppends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lane := new(tape)
		o := newOutbox(lane.write, lane.flushed)
		bulk := &replica.Message{Kind: replica.Append}
		bulk.Batches = append(bulk.Batches, make([]byte, 1<<20)) // invalid, so it must never arrive whole
		for o.send(bulk) {
			if o.held > OutboundBytes {
				t.Fatal("the outbox has no bound")
			}
		}
		woken, arrived := false, 0
		if o.hasCapacity(func() { woken = true }) || !o.send((*replica.Message)(sample())) || !o.send(sized(0, 0, 1)) {
			t.Fatal("want capacity only for small messages")
		}
		o.DiscardAppends(bulk.Shard)
		drain(t, o, lane, func(*replica.Message) { arrived++ })
		if arrived != 2 || !woken || o.confirm(receipt{}) == nil {
			t.Errorf("%d messages arrived, woken is %v, or a surplus receipt was accepted", arrived, woken)
		}
	})
}

func TestPieceLayout(t *testing.T) {
	p := &piece{id: 1, total: 2, kind: replica.Append, data: []byte{9}}
	if got := hex.EncodeToString((&receipt{held: true}).Append(p.Append(nil))); got != "01000000"+"02000000"+"05"+"09"+"01" {
		t.Errorf("encoded as %s", got)
	}
	if p.Parse(make([]byte, pieceHeader-1)) == nil || new(receipt).Parse([]byte{2}) == nil || new(receipt).Parse(nil) == nil {
		t.Error("a malformed frame was accepted")
	}
}

func TestStallFrames(t *testing.T) {
	if got := hex.EncodeToString(new(stalled).Append((&overdue{number: 258}).Append(nil))); got != "02010000" {
		t.Errorf("encoded as %s", got)
	}
	if new(overdue).Parse(make([]byte, 3)) == nil || new(overdue).Parse(make([]byte, 5)) == nil || new(stalled).Parse([]byte{0}) == nil {
		t.Error("a malformed frame was accepted")
	}
	for _, f := range []wire.Frame{&overdue{number: 1}, &stalled{}} {
		lane := new(tape)
		lane.write(f)
		if err := lane.reader(nil, nil).run(t.Context()); errors.Is(err, io.EOF) || errors.Is(err, errStalled) {
			t.Errorf("a data lane accepted frame type %d", f.Type())
		}
	}
}

func TestBadPiecesAreRefused(t *testing.T) {
	data := make([]byte, fixedSize)
	for name, pieces := range map[string][]piece{
		"no id":        {{0, 500, replica.Append, data}},
		"short start":  {{1, 500, replica.Supply, data[:5]}},
		"too large":    {{1, wire.MaxFrame + 1, replica.Append, data}},
		"too many":     {{1, wire.MaxFrame, replica.Append, data}, {2, wire.MaxFrame, replica.Append, data}},
		"past the end": {{1, 100, replica.Append, data}, {1, 100, replica.Append, data}},
		"another size": {{1, 500, replica.Append, data}, {1, 501, replica.Append, data}},
		"unknown kind": {{1, fixedSize, 99, data}},
	} {
		lane := new(tape)
		for _, p := range pieces {
			lane.write(&p)
		}
		if err := lane.reader(func(*replica.Message) {}, func(wire.Frame) {}).run(t.Context()); errors.Is(err, io.EOF) {
			t.Errorf("%s: accepted", name)
		}
	}
}

func FuzzPeerPieces(f *testing.F) {
	seed, body := new(tape), sample().Append(nil)
	seed.write(&piece{1, uint32(len(body)), replica.Supply, body[:fixedSize]})
	seed.write(&piece{1, uint32(len(body)), replica.Supply, body[fixedSize:]})
	f.Add(seed.Bytes())
	f.Fuzz(func(t *testing.T, frames []byte) {
		r := (&tape{*bytes.NewBuffer(frames)}).reader(func(*replica.Message) {}, func(wire.Frame) {})
		_ = r.run(t.Context())
		if r.partialBytes < 0 || r.partialBytes > OutboundBytes {
			t.Errorf("%d bytes are incomplete", r.partialBytes)
		}
	})
}
