// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"errors"
	"math"
	"slices"
)

// Frame is a readable frame, or a hole: one or more consecutive frames that are unreadable.
type Frame struct {
	Position  uint64
	Byte      int64   // where it begins in the file
	Entries   []Entry // nil for a hole
	Corrected bool    // it had a flipped bit
}

// IsHole reports whether the frame stands for unreadable frames.
func (f Frame) IsHole() bool { return f.Entries == nil }

// ReadableFrames is what can be read of a journal that may be damaged.
type ReadableFrames struct {
	// Frames are in the order of writing. If the end of the journal is unknown, the last is a hole.
	Frames []Frame
	// Recognized means that the file has a readable header or frame.
	Recognized bool
	// proven is [Header.Proven]. Every void that took effect is before it.
	proven uint64
}

// AnyID makes [Examine] accept a journal of any data directory.
const AnyID = 0

// Examine returns the frames of a journal file, including those after damage. The entries may alias
// file. It fails only with [ErrNewer].
func Examine(file []byte, id uint64) (*ReadableFrames, error) {
	h, _, err := parseHeader(file)
	if errors.Is(err, ErrNewer) {
		return nil, err
	}
	ring := file[min(len(file), RingOffset):]
	ring = ring[:min(len(ring)/Sector*Sector, MaxCapacity)]
	headerLost := err != nil || (id != AnyID && h.ID != id)
	if headerLost {
		h = guessHeader(ring, id)
	}
	endUnknown := headerLost || uint64(len(ring)) < h.Size
	h.Size = min(uint64(len(ring)), h.Capacity)
	ring = ring[:h.Size]

	positions := h.positions(ring)
	s := &ReadableFrames{Recognized: !headerLost || len(positions) > 0, proven: h.Proven}
	end := h.Start
	for _, position := range positions {
		if position < end { // an earlier lap's frame
			continue
		}
		f := h.frameAt(ring, position)
		if position > end {
			s.addHole(h, end)
		}
		end = position // a frame is written only after those before it were flushed
		if !f.IsHole() {
			s.Frames = append(s.Frames, f)
			end += frameSize(f.Entries)
		}
	}
	if endUnknown || end < h.Proven { // flushed frames may follow, so no shard's entries are current
		s.addHole(h, end)
	}
	return s, nil
}

func (s *ReadableFrames) addHole(h Header, position uint64) {
	if n := len(s.Frames); n == 0 || !s.Frames[n-1].IsHole() {
		s.Frames = append(s.Frames, Frame{Position: position, Byte: h.byteOf(position)})
	}
}

// positions returns the positions of the frames whose headers are readable, in ascending order.
func (h Header) positions(ring []byte) []uint64 {
	var found []uint64
	for sector := range slices.Chunk(ring, Sector) {
		if f, ok := h.frameHeaderOf(sector); ok {
			found = append(found, f.position)
		}
	}
	slices.Sort(found)
	return found
}

// guessHeader stands in for an unreadable header. A ring wraps only once the file has its full
// size, so that size serves as the capacity. Any frame may have been followed by a void.
func guessHeader(ring []byte, id uint64) Header {
	h := Header{ID: id, Capacity: max(uint64(len(ring)), Sector), Proven: math.MaxUint64}
	for at := 0; h.ID == AnyID && at < len(ring); at += Sector {
		candidate := Header{ID: le.Uint64(ring[at+8:])}
		if _, ok := candidate.parseFrameHeader(ring[at:]); ok {
			h.ID = candidate.ID
		}
	}
	if positions := h.positions(ring); len(positions) > 0 {
		h.Start = positions[0]
	}
	return h
}
