// SPDX-License-Identifier: Apache-2.0

package deep

import (
	"encoding/binary"
	"math/bits"
	"unsafe"
)

// The constants are those of wyhash: odd, and with as many ones as zeros.
const (
	seed = 0xa0761d6478bd642f
	mix  = 0xe7037ed1a0b428db
)

// summer computes a fingerprint. It numbers pointer targets in the order of their first visit, so
// that aliasing affects the result.
type summer struct {
	h    uint64
	seen map[place]uint64
}

func (s *summer) word(v uint64) {
	hi, lo := bits.Mul64(s.h^v, mix)
	s.h = hi ^ lo ^ seed
}

func (s *summer) bytes(b []byte) {
	s.word(uint64(len(b)))
	for ; len(b) >= 8; b = b[8:] {
		s.word(binary.LittleEndian.Uint64(b))
	}
	if len(b) > 0 {
		var rest [8]byte
		copy(rest[:], b)
		s.word(binary.LittleEndian.Uint64(rest[:]))
	}
}

// Mix adds a word to a fingerprint. A system can use it to combine several.
func Mix(h, v uint64) uint64 {
	s := summer{h: h}
	s.word(v)
	return s.h
}

// sumBytes returns a function that fingerprints a number of the given size.
func sumBytes(size uintptr) func(*summer, unsafe.Pointer) {
	switch size {
	case 8:
		return func(s *summer, p unsafe.Pointer) { s.word(*(*uint64)(p)) }
	case 1:
		return func(s *summer, p unsafe.Pointer) { s.word(uint64(*(*byte)(p))) }
	}
	return func(s *summer, p unsafe.Pointer) { s.bytes(unsafe.Slice((*byte)(p), size)) }
}
