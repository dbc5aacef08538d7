// SPDX-License-Identifier: Apache-2.0

package statenote

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"reflect"
	"slices"
	"testing"

	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

func example() *Note {
	last, state := batch.BuildControl(batch.LogStart{}), batch.BuildCheckpoint(batch.LogStart{})
	at := batch.Assigned{Sequence: 9, BaseOffset: 30, Generation: 2, AppendTime: 2000}
	last.Assign(at)
	state[0].Assign(at)
	return &Note{
		Index: &segment.Index{
			ID: batch.LogID{1}, Shard: 3,
			Summary: segment.Summary{
				Base: 5, BaseOffset: 20, Next: 10, NextOffset: 30, Generation: 2, FirstTime: 1000, LastTime: 2000, Size: 900 + int64(len(last)),
			},
			Entries: []segment.Entry{
				{Offset: 20, AppendTime: 1000, Sequence: 5, Position: segment.HeaderSize},
				{Offset: 30, AppendTime: 2000, Sequence: 9, Position: 900},
			},
		},
		Checkpoint: 6, CheckpointEnd: 200, Last: last[:batch.HeaderSize], Basis: "b", State: state, Extra: []byte{7},
	}
}

const golden = "4d41524741595354010000000600000000000000c800000000000000d989e1bb4d47423109000000000000001e000000" +
	"000000000200000000000000d00700000000000000000000000000004b37136d64000000010004000100000000000000" +
	"000000000000000000000000000000000000000000000000040000000100000062b00000004d41524741594958010000" +
	"00030000000100000000000000000000000000000005000000000000001400000000000000e803000000000000020000" +
	"000000000009000000000000001e00000000000000d007000000000000e80300000000000002000000189a6201000000" +
	"00738c09131400000000000000e803000000000000050000000000000030000000000000001e00000000000000d00700" +
	"00000000000900000000000000840300000000000068000000d989e1bb4d47423109000000000000001e000000000000" +
	"000200000000000000d0070000000000000000000000000000cf02ab9b6800000001001c000200000000000000000000" +
	"0000000000000000000000000000000000000000000800000003020001020200000100000007c1b51b90"

func TestGoldenNote(t *testing.T) {
	data, _ := hex.DecodeString(golden)
	if got := example().Encode(); !bytes.Equal(got, data) {
		t.Fatalf("encoded %x", got)
	}
	if n, err := Parse(data); err != nil || !reflect.DeepEqual(n, example()) {
		t.Errorf("parsed %+v: %v", n, err)
	}
}

func TestInconsistentNoteIsRefused(t *testing.T) {
	for name, change := range map[string]func(*Note){
		"size":           func(n *Note) { n.Index.Summary.Size++ },
		"generation":     func(n *Note) { n.Index.Summary.Generation++ },
		"no checkpoint":  func(n *Note) { n.Checkpoint = 0 },
		"checkpoint end": func(n *Note) { n.CheckpointEnd = 901 },
		"no state":       func(n *Note) { n.State = nil },
	} {
		n := example()
		change(n)
		if _, err := Parse(n.Encode()); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// The checksum is corrected, so that the input reaches the sections.
func FuzzParse(f *testing.F) {
	seed := example().Encode()
	f.Add(seed[:len(seed)-sumSize])
	f.Add(seed[:headerSize+2])
	f.Add(slices.Concat(seed[:headerSize], []byte{0xff, 0xff, 0xff, 0xff}))
	f.Fuzz(func(t *testing.T, body []byte) {
		data := binary.LittleEndian.AppendUint32(slices.Clone(body), checksum(body))
		n, err := Parse(data)
		if err != nil {
			return
		}
		if again, err := Parse(n.Encode()); err != nil || !reflect.DeepEqual(again.Scan(), n.Scan()) {
			t.Errorf("%x does not survive its encoding: %v", data, err)
		}
	})
}
