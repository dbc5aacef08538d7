// SPDX-License-Identifier: Apache-2.0

// Package statenote encodes and parses the file that holds a shard's state at a position in its newest
// segment. It does no I/O. docs/formats/segment.md gives the bytes.
package statenote

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// Name is the file's name in the shard's directory.
const Name = "state"

// MaxBytes bounds the file.
const MaxBytes = 1 << 30

const (
	magic      = "MARGAYST"
	version    = 1
	headerSize = 28 + batch.HeaderSize
	sumSize    = 4
)

// ErrInvalid means that a file is damaged, or is from another release.
var ErrInvalid = errors.New("invalid state note")

// Note replaces the scan and the replay of a segment's first batches.
type Note struct {
	Index         *segment.Index // the segment as if it were sealed after those batches
	Checkpoint    uint64         // sequence after the segment's own checkpoint
	CheckpointEnd int64          // position after that checkpoint
	Last          batch.Batch    // header of the last of those batches

	Basis string        // what the state depends on, other than the batches
	State []batch.Batch // a checkpoint of the state
	Extra []byte        // the state that no checkpoint holds
}

// LastPosition returns the position of the last batch that the note covers.
func (n *Note) LastPosition() int64 { return n.Index.Entries[len(n.Index.Entries)-1].Position }

// Scan returns the result of scanning the batches that the note covers.
func (n *Note) Scan() *segment.Scan {
	s := n.Index.Scan()
	s.Checkpoint = n.Checkpoint
	s.CheckpointEnd = n.CheckpointEnd
	s.Flushed = n.Last.Flushed()
	return &s
}

// Encode returns the bytes of the file.
func (n *Note) Encode() []byte {
	le := binary.LittleEndian
	b := le.AppendUint32([]byte(magic), version)
	b = le.AppendUint64(b, n.Checkpoint)
	b = le.AppendUint64(b, uint64(n.CheckpointEnd))
	b = append(b, n.Last...)
	for _, section := range [][]byte{[]byte(n.Basis), n.Index.Append(nil), slices.Concat(n.State...), n.Extra} {
		b = le.AppendUint32(b, uint32(len(section)))
		b = append(b, section...)
	}
	return le.AppendUint32(b, checksum(b))
}

// Parse checks a file and returns its note, which aliases data. Any error matches [ErrInvalid].
func Parse(data []byte) (*Note, error) {
	n, err := parse(data)
	if err != nil {
		return nil, fmt.Errorf("%w: %s", ErrInvalid, err.Error())
	}
	return n, nil
}

func parse(data []byte) (*Note, error) {
	le, end := binary.LittleEndian, len(data)-sumSize
	switch {
	case end < headerSize || string(data[:len(magic)]) != magic:
		return nil, errors.New("no header")
	case checksum(data[:end]) != le.Uint32(data[end:]):
		return nil, errors.New("wrong checksum")
	case le.Uint32(data[8:]) != version:
		return nil, errors.New("unknown version")
	}
	var sections [4][]byte
	rest := data[headerSize:end]
	for i := range sections {
		if len(rest) < 4 || uint64(le.Uint32(rest)) > uint64(len(rest)-4) {
			return nil, errors.New("a section exceeds the file")
		}
		size := 4 + int(le.Uint32(rest))
		sections[i], rest = rest[4:size], rest[size:]
	}
	if len(rest) > 0 {
		return nil, errors.New("bytes follow the last section")
	}
	n := &Note{
		Checkpoint: le.Uint64(data[12:]), CheckpointEnd: int64(le.Uint64(data[20:])), Last: data[28:headerSize],
		Basis: string(sections[0]), Extra: sections[3],
	}
	var err error
	if n.Index, err = segment.ParseIndex(sections[1]); err != nil {
		return nil, err
	}
	if n.State, err = parseState(sections[2]); err != nil {
		return nil, err
	}
	return n, n.check()
}

func parseState(data []byte) (state []batch.Batch, err error) {
	for len(data) > 0 {
		b, err := batch.CheckStored(data)
		if err != nil {
			return nil, err
		}
		state = append(state, b)
		data = data[len(b):]
	}
	if len(state) == 0 || !state[0].IsCheckpointStart() {
		return nil, errors.New("the state is no checkpoint")
	}
	return state, nil
}

// check verifies that the index describes the batch whose header the note holds.
func (n *Note) check() error {
	s := n.Index.Summary
	size, err := batch.Peek(n.Last)
	switch {
	case err != nil:
		return err
	case n.LastPosition()+int64(size) != s.Size, n.Last.Sequence()+1 != s.Next, n.Last.NextOffset() != s.NextOffset,
		n.Last.Generation() != s.Generation, n.Last.AppendTime() != s.LastTime:
		return errors.New("the index does not end with the last batch")
	case n.Checkpoint <= s.Base, n.Checkpoint >= s.Next, n.CheckpointEnd <= segment.HeaderSize, n.CheckpointEnd > n.LastPosition():
		return errors.New("the segment's checkpoint does not precede the last batch")
	}
	return nil
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }
