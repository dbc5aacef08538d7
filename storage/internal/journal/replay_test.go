// SPDX-License-Identifier: Apache-2.0

package journal_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math"
	"reflect"
	"testing"

	"margay.dev/storage/internal/journal"
	"margay.dev/storage/storagetest"
	"margay.dev/wire/batch"
)

var key = journal.Key{Log: batch.LogID{7}, Shard: 3}

// fileWith returns a journal of four sectors, with a frame of one sector at each position.
func fileWith(start uint64, data []byte, positions ...uint64) []byte {
	h := journal.Header{ID: 9, Capacity: 4 * journal.Sector, Size: 4 * journal.Sector, Start: start}
	file := make([]byte, journal.RingOffset+h.Size)
	copy(file, h.Encode())
	for _, at := range positions {
		copy(file[journal.RingOffset+at%h.Capacity:], h.EncodeFrame(nil, at, []journal.Entry{{Key: key, Base: 5, Position: int64(at), Data: data}}))
	}
	return file
}

func TestStaleFramesAreNotReplayed(t *testing.T) {
	data := storagetest.NewWriter().Record(10)
	c, err := journal.Read(fileWith(2048, data, 0, 512, 1024, 1536, 2048), 9, 4096)
	if err != nil {
		t.Fatal(err)
	}
	if runs := c.Tails[key].Runs; c.End != 2560 || len(runs) != 1 || runs[0].Position != 2048 || !bytes.Equal(runs[0].Data, data) {
		t.Errorf("the journal ends at %d, with %d runs", c.End, len(runs))
	}
}

func TestEveryFlippedBitIsCorrected(t *testing.T) {
	// The frames take two sectors each, and the last wraps around the end of the ring.
	data := storagetest.NewWriter().Record(400)
	h := journal.Header{ID: 9, Capacity: 5 * journal.Sector, Size: 5 * journal.Sector, Start: 2 * journal.Sector}
	file := make([]byte, journal.RingOffset+h.Size)
	copy(file, h.Encode())
	for _, at := range []uint64{h.Start, h.Start + 2*journal.Sector} {
		for i, b := range h.EncodeFrame(nil, at, []journal.Entry{{Key: key, Base: 5, Position: int64(at), Data: data}}) {
			file[journal.RingOffset+(at+uint64(i))%h.Capacity] = b
		}
	}
	want, err := journal.Read(file, 9, math.MaxUint64)
	if err != nil || want.End != 6*journal.Sector {
		t.Fatalf("%+v, %v", want, err)
	}
	for bit := range len(file) * 8 {
		file[bit/8] ^= 1 << (bit % 8)
		got, err := journal.Read(file, 9, math.MaxUint64)
		file[bit/8] ^= 1 << (bit % 8)
		if err != nil || got.Header != want.Header || got.End != want.End || !reflect.DeepEqual(got.Tails, want.Tails) {
			t.Fatalf("bit %d of byte %d: %+v, %v", bit%8, bit/8, got, err)
		}
	}
}

// Two flipped bits are harmless, damage, or a torn last frame. They never change an entry.
func TestTwoFlippedBits(t *testing.T) {
	data := storagetest.NewWriter().Record(10)
	file := fileWith(0, data, 0, 512, 1024)
	for i := range file {
		file[i] ^= 5
		c, err := journal.Read(file, 9, math.MaxUint64)
		file[i] ^= 5
		if errors.Is(err, journal.ErrDamaged) {
			continue
		}
		if err != nil || c.Corrected > 0 || (c.End < 1536 && i < journal.RingOffset+1024) {
			t.Fatalf("byte %d: %+v, %v", i, c, err)
		}
		for _, r := range c.Tails[key].Runs {
			if !bytes.Equal(r.Data, data) {
				t.Fatalf("byte %d changed an entry", i)
			}
		}
	}
}

// Wider damage can match the frame's checksum after one more flip. The batch's own checksum shows that.
func TestDamageThatImitatesOneBitIsNotCorrected(t *testing.T) {
	data := storagetest.NewWriter().Record(10)
	data[len(data)-1] ^= 0xff
	file := fileWith(0, data, 0, 512)
	file[journal.RingOffset+32+72] ^= 1
	if c, err := journal.Read(file, 9, math.MaxUint64); !errors.Is(err, journal.ErrDamaged) {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestFormatIsStable(t *testing.T) {
	h := journal.Header{ID: 1, Capacity: 2 << 9, Size: 3 << 9, Start: 4 << 9, Proven: 5 << 9}
	frame := h.EncodeFrame(nil, 6<<9, []journal.Entry{{Key: key, Base: 8, Position: 9, Data: []byte{0xaa}}})
	const want = "4d41524741594a4e01000000000000000100000000000000000400000000000000060000000000000008000000000000000a0000000000003c7ade32" +
		"4d474a46290000000100000000000000000c0000000000004c143b135deec83e" +
		"07000000000000000000000000000000030000000100000008000000000000000900000000000000aa"
	if got := hex.EncodeToString(append(h.Encode(), bytes.TrimRight(frame, "\x00")...)); got != want || len(frame) != journal.Sector {
		t.Errorf("a header and a frame of %d bytes encode as %s", len(frame), got)
	}
}
