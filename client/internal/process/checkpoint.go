// SPDX-License-Identifier: Apache-2.0

package process

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// Checkpoint is the progress of one input shard in one state shard. docs/formats/checkpoint.md has its encoding.
type Checkpoint struct {
	Input    batch.LogID
	Position Position
	// Resetting is set while an operator deletes the states, so that no owner uses the remaining ones.
	Resetting bool
	// Outputs lists each destination that has ever received effects from this checkpoint.
	Outputs []Output
}

// Output is the last batch for a destination.
type Output struct {
	To                 Destination
	Sequence, Previous uint64
	// Effects is empty once the batch is known to be stored.
	Effects []Effect
}

// randomBits is the number of a sequence's low bits that are random. If a state shard loses commits, its
// counters repeat. Without these bits, a destination would take a new batch for a duplicate of a lost one.
const randomBits = 24

// follow makes the output a new batch after the destination's last one.
func (out *Output) follow(last, random uint64) {
	out.Previous = last
	out.Sequence = (last>>randomBits+1)<<randomBits | random&(1<<randomBits-1)
}

const (
	checkpointVersion = 1
	flagResetting     = 1

	// The kinds of effects.
	kindRecord        = 0
	kindAdd           = 1
	kindAddInitialTTL = 2
)

// Encode returns the checkpoint's stored form.
func (c *Checkpoint) Encode() []byte {
	size := 64
	for i := range c.Outputs {
		size += 64 + len(c.Outputs[i].To.Name) + sizeOf(c.Outputs[i].Effects)
	}
	var flags byte
	if c.Resetting {
		flags = flagResetting
	}
	b := append(make([]byte, 0, size), checkpointVersion, flags)
	b = append(b, c.Input[:]...)
	b = appendNumbers(b, c.Position.Offset, c.Position.Generation, uint64(len(c.Outputs)))
	for i := range c.Outputs {
		out := &c.Outputs[i]
		b = append(b, out.To.Log[:]...)
		b = appendText(b, out.To.Name)
		b = appendNumbers(b, uint64(out.To.Shard), out.Sequence, out.Previous, uint64(len(out.Effects)))
		for k := range out.Effects {
			b = out.Effects[k].append(b)
		}
	}
	return b
}

func (e *Effect) append(b []byte) []byte {
	switch e.Op {
	case wire.OpAdd:
		b = binary.AppendVarint(append(b, kindAdd), e.Delta)
	case wire.OpAddInitialTTL:
		b = binary.AppendVarint(append(b, kindAddInitialTTL), e.Delta)
	default:
		b = appendNullable(append(b, kindRecord), e.Value)
	}
	b = appendNullable(b, e.Key)
	b = appendNumbers(b, uint64(e.Delay), uint64(e.TTL), uint64(e.Priority), uint64(len(e.Headers)))
	for _, h := range e.Headers {
		b = appendNullable(appendText(b, h.Key), h.Value)
	}
	return b
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendNullable(b, value []byte) []byte {
	if value == nil {
		return append(b, 0)
	}
	return append(binary.AppendUvarint(b, uint64(len(value))+1), value...)
}

var errDamaged = errors.New("the checkpoint is damaged")

// DecodeCheckpoint parses a stored checkpoint. The effects point into b.
func DecodeCheckpoint(b []byte) (Checkpoint, error) {
	if len(b) > 0 && b[0] != checkpointVersion {
		return Checkpoint{}, fmt.Errorf("the checkpoint has version %d, and this client reads version %d", b[0], checkpointVersion)
	}
	d := decoder{rest: b}
	d.take(1)
	c := Checkpoint{Resetting: d.number(flagResetting) == flagResetting}
	copy(c.Input[:], d.take(uint64(len(c.Input))))
	c.Position = Position{d.number(math.MaxUint64), d.number(math.MaxUint64)}
	for n := d.number(math.MaxUint32); n > 0 && !d.damaged; n-- {
		c.Outputs = append(c.Outputs, d.output())
	}
	if d.damaged || len(d.rest) > 0 {
		return Checkpoint{}, errDamaged
	}
	return c, nil
}

// decoder returns zeros once it has found damage. Lists grow only as their elements are read, so a
// wrong count allocates nothing.
type decoder struct {
	rest    []byte
	damaged bool
}

func (d *decoder) output() (out Output) {
	copy(out.To.Log[:], d.take(uint64(len(out.To.Log))))
	out.To.Name = d.text()
	out.To.Shard = uint32(d.number(math.MaxUint32))
	out.Sequence, out.Previous = d.number(math.MaxUint64), d.number(math.MaxUint64)
	for n := d.number(batch.MaxRecords); n > 0 && !d.damaged; n-- {
		out.Effects = append(out.Effects, d.effect(out.To))
	}
	return out
}

func (d *decoder) effect(to Destination) Effect {
	e := Effect{To: to}
	switch d.number(kindAddInitialTTL) {
	case kindAdd:
		e.Op, e.Delta = wire.OpAdd, d.signed()
	case kindAddInitialTTL:
		e.Op, e.Delta = wire.OpAddInitialTTL, d.signed()
	default:
		e.Value = d.nullable()
	}
	e.Key = d.nullable()
	e.Delay, e.TTL = time.Duration(d.number(math.MaxInt64)), time.Duration(d.number(math.MaxInt64))
	e.Priority = uint8(d.number(batch.MaxPriority))
	for n := d.number(math.MaxUint16); n > 0 && !d.damaged; n-- {
		e.Headers = append(e.Headers, batch.Header{Key: d.text(), Value: d.nullable()})
	}
	return e
}

func (d *decoder) number(most uint64) uint64 {
	v, n := binary.Uvarint(d.rest)
	if n <= 0 || v > most {
		d.rest, d.damaged = nil, true
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

// signed reads the zigzag encoding of [binary.AppendVarint].
func (d *decoder) signed() int64 {
	v := d.number(math.MaxUint64)
	return int64(v>>1) ^ -int64(v&1)
}

func (d *decoder) take(n uint64) []byte {
	if n > uint64(len(d.rest)) {
		d.rest, d.damaged = nil, true
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) text() string { return string(d.take(d.number(math.MaxUint64))) }

func (d *decoder) nullable() []byte {
	if n := d.number(math.MaxUint64); n > 0 {
		return d.take(n - 1)
	}
	return nil
}
