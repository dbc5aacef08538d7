// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// The frame type of a message is typeHello plus its kind.
const typeHello wire.Type = 128

const (
	fixedSize    = 98 // bytes of a message without batches
	flagDiskFull = 1
	flagLazy     = 2
)

var le = binary.LittleEndian

// frame encodes a message as a [wire.Frame].
type frame replica.Message

func (f *frame) Type() wire.Type { return typeHello + wire.Type(f.Kind) }

func (f *frame) Size() int { return fixedSize + (*replica.Message)(f).Bytes() }

func (f *frame) Append(dst []byte) []byte {
	dst = append(dst, f.Shard.Log[:]...)
	dst = le.AppendUint32(le.AppendUint32(dst, f.Shard.Shard), f.Round)
	for _, n := range [...]uint64{f.Generation, f.Position.Generation, f.Position.Length, f.Mark, f.Start, f.Received, uint64(f.Sent), f.FlushTo, f.Written} {
		dst = le.AppendUint64(dst, n)
	}
	var flags byte
	if f.DiskFull {
		flags = flagDiskFull
	}
	if f.Lazy {
		flags |= flagLazy
	}
	dst = append(dst, byte(f.Reason), flags)
	for _, b := range f.Batches {
		dst = append(dst, b...)
	}
	return dst
}

// Parse decodes the body of a frame whose Kind is set. The batches are verified, and alias body.
func (f *frame) Parse(body []byte) error {
	switch {
	case f.Kind < replica.Ping || f.Kind > replica.Stored:
		return fmt.Errorf("unknown peer frame type %d", f.Type())
	case len(body) < fixedSize || (len(body) > fixedSize && f.Kind != replica.Append && f.Kind != replica.Supply && !mayElect(f.Kind)):
		return fmt.Errorf("frame of type %d from another broker has an invalid body size of %d bytes", f.Type(), len(body))
	case body[97]&^(flagDiskFull|flagLazy) != 0:
		return fmt.Errorf("peer frame has unknown flags %#x", body[97])
	}
	*f = frame{
		Kind: f.Kind, Shard: shardOf(body), Round: le.Uint32(body[20:]),
		Generation: le.Uint64(body[24:]), Position: brokerapi.Position{Generation: le.Uint64(body[32:]), Length: le.Uint64(body[40:])},
		Mark: le.Uint64(body[48:]), Start: le.Uint64(body[56:]), Received: le.Uint64(body[64:]), Sent: time.Duration(le.Uint64(body[72:])),
		FlushTo: le.Uint64(body[80:]), Written: le.Uint64(body[88:]),
		Reason: replica.Reason(body[96]), DiskFull: body[97]&flagDiskFull != 0, Lazy: body[97]&flagLazy != 0,
	}
	if mayElect(f.Kind) {
		return f.parseElection(body[fixedSize:])
	}
	for rest := body[fixedSize:]; len(rest) > 0; {
		b, err := batch.CheckStored(rest)
		if err != nil {
			return fmt.Errorf("replicated batch: %w", err)
		}
		if want := f.Position.Length + uint64(len(f.Batches)); b.Sequence() != want || b.Generation() > f.Generation {
			return fmt.Errorf("the leader of generation %d sent an unexpected batch: sequence "+
				"%d of generation %d, expected sequence %d", f.Generation, b.Sequence(), b.Generation(), want)
		}
		f.Batches, rest = append(f.Batches, b), rest[len(b):]
	}
	return nil
}

// electionFrame is a message whose fixed part is followed by a [replica.Election] in JSON.
type electionFrame struct {
	*frame
	election []byte
}

func (f electionFrame) Size() int { return fixedSize + len(f.election) }

func (f electionFrame) Append(dst []byte) []byte { return append(f.frame.Append(dst), f.election...) }

// frameOf returns the encoding of m.
func frameOf(m *replica.Message) wire.Frame {
	if m.Election == nil {
		return (*frame)(m)
	}
	election, err := json.Marshal(m.Election)
	if err != nil {
		panic(err) // strings and integers always encode
	}
	return electionFrame{(*frame)(m), election}
}

// mayElect reports whether messages of a kind may carry a [replica.Election].
func mayElect(k replica.Kind) bool {
	return k == replica.Release || (replica.Poll <= k && k <= replica.Stored && k != replica.Resign)
}

func (f *frame) parseElection(data []byte) error {
	if len(data) == 0 && f.Kind == replica.Release {
		return nil
	}
	f.Election = new(replica.Election)
	if err := json.Unmarshal(data, f.Election); err != nil {
		return fmt.Errorf("frame of type %d from another broker: %w", f.Type(), err)
	}
	if a := f.Election.Assignment; a.Elects() && (a.Ref() != f.Shard || len(a.Expand().Replication.Members) == 0) {
		return fmt.Errorf("frame of type %d from another broker has an invalid assignment", f.Type())
	}
	return nil
}
