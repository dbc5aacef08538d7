// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"hash/crc32"
	"math/bits"
	"slices"

	"margay.dev/wire/batch"
)

// This file corrects a single flipped bit from a checksum.
//
// In data shorter than 256 MiB, each bit changes a CRC-32C in a way that no other bit and no pair of
// bits does. So one flipped bit can be located, and two are never taken for one. Wider damage can
// imitate one bit by chance, so the callers check the result by other means.

// maxCorrectedBytes is the longest data in which a bit is corrected.
const maxCorrectedBytes = 128 << 20

// correctBit returns a copy of data with the one bit flipped that makes its checksum equal to sum.
// It returns nil if there is no such bit.
func correctBit(data []byte, sum uint32) []byte {
	if len(data) > maxCorrectedBytes {
		return nil
	}
	difference := checksum(data) ^ sum
	// The last bit changes the checksum by the polynomial. Each earlier bit is shifted once more.
	effect := uint32(crc32.Castagnoli)
	for bit := len(data)*8 - 1; bit >= 0; bit-- {
		if effect == difference {
			corrected := slices.Clone(data)
			corrected[bit/8] ^= 1 << (bit % 8)
			return corrected
		}
		effect = effect>>1 ^ effect&1*crc32.Castagnoli
	}
	return nil
}

// correctHeader takes a header that ends with its own checksum. If exactly one bit is flipped, it
// returns a corrected copy and true. Otherwise it returns the header unchanged.
func correctHeader(header []byte) (_ []byte, corrected bool) {
	end := len(header) - crc32.Size
	fields, sum := header[:end], le.Uint32(header[end:])
	switch bits.OnesCount32(checksum(fields) ^ sum) {
	case 0:
		return header, false
	case 1: // the bit is in the checksum
		fields = slices.Clone(fields)
	default:
		fields = correctBit(fields, sum)
	}
	if fields == nil {
		return header, false
	}
	return le.AppendUint32(fields, checksum(fields)), true
}

// frameHeaderOf returns the header of the frame that begins in a sector, even with a flipped bit.
func (h Header) frameHeaderOf(sector []byte) (frameHeader, bool) {
	// One bit cannot change both, and most sectors begin no frame.
	if string(sector[:len(frameMagic)]) != frameMagic && le.Uint64(sector[8:]) != h.ID {
		return frameHeader{}, false
	}
	header, _ := correctHeader(sector[:frameHeaderSize])
	return h.parseFrameHeader(header)
}

// batchesIntact reports whether the batches of all entries match their own checksums.
func batchesIntact(entries []Entry) bool {
	for _, e := range entries {
		for _, b := range e.Batches() {
			if _, err := batch.CheckStored(b); err != nil {
				return false
			}
		}
	}
	return true
}
