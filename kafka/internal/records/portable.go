// SPDX-License-Identifier: Apache-2.0

package records

import (
	"encoding/binary"

	"github.com/klauspost/compress/zstd"

	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/cursor"
)

// This file decides whether every Kafka library can decompress a producer's bytes. Margay's decoders accept
// more than the others do, and a consumer stops at a batch that it cannot read. The decoders have already
// verified all that is not checked here, such as checksums.

// isPortable reports whether every library reads src, which d has just decompressed.
func (d *decompressor) isPortable(with codec.Codec, src []byte) bool {
	switch with {
	case codec.LZ4:
		return isPortableLZ4(src, len(d.plain))
	case codec.Zstd:
		return isPortableZstd(src, len(d.plain))
	default:
		return !d.lenient
	}
}

// littleEndian reads an integer of n bytes, up to eight.
func littleEndian(c *cursor.Cursor, n int64) int64 {
	var all [8]byte
	copy(all[:], c.Bytes(n))
	return int64(binary.LittleEndian.Uint64(all[:]))
}

// isPortableZstd requires one frame, whose window fits any decoder.
func isPortableZstd(src []byte, plainSize int) bool {
	const (
		maxWindow  = 8 << 20 // what RFC 8878 asks decoders to support
		maxUnsized = 1 << 20 // kafka-python allocates this much for a frame that does not state its size
		repeated   = 1       // the type of a block that stores one byte
	)
	var h zstd.Header
	blocks, err := h.DecodeAndStrip(src)
	switch {
	case err != nil, h.Skippable, h.DictionaryID != 0:
		return false
	case h.WindowSize > maxWindow, h.SingleSegment && plainSize > maxWindow: // a single segment is its own window
		return false
	case !h.HasFCS && plainSize > maxUnsized:
		return false
	}
	c := cursor.Cursor{Rest: blocks}
	for last := false; !last && !c.Bad; {
		block := littleEndian(&c, 3)
		last = block&1 != 0
		if block>>1&3 == repeated {
			c.Bytes(1)
		} else {
			c.Bytes(block >> 3)
		}
	}
	if h.HasCheckSum {
		c.Bytes(4)
	}
	return c.Done() // some libraries ignore a second frame
}

// The flags of an LZ4 frame.
const (
	lz4Version1      = 1 << 6
	lz4Independent   = 1 << 5
	lz4BlockChecksum = 1 << 4
	lz4HasSize       = 1 << 3
	lz4Checksum      = 1 << 2
)

// isPortableLZ4 requires one frame of independent blocks, which is all that the Java client reads.
func isPortableLZ4(src []byte, plainSize int) bool {
	const magic, optional = 0x184D2204, lz4BlockChecksum | lz4HasSize | lz4Checksum
	c := cursor.Cursor{Rest: src}
	if littleEndian(&c, 4) != magic { // a legacy or a skippable frame
		return false
	}
	flags, blockSize := littleEndian(&c, 1), littleEndian(&c, 1)
	if flags&^optional != lz4Version1|lz4Independent { // linked blocks, a dictionary or a reserved bit
		return false
	}
	if blockSize&^0x30 != 0x40 { // only 4 to 7 in the high half are defined
		return false
	}
	if flags&lz4HasSize != 0 {
		if stated := littleEndian(&c, 8); stated != int64(plainSize) {
			return false
		}
	}
	c.Bytes(1) // the header's checksum
	if !skipLZ4Blocks(&c, flags, 1<<(8+2*(blockSize>>4))) {
		return false
	}
	if flags&lz4Checksum != 0 {
		c.Bytes(4)
	}
	return c.Done() // some libraries ignore another frame
}

// skipLZ4Blocks reads a frame's blocks and its end mark, and reports whether each block is portable.
func skipLZ4Blocks(c *cursor.Cursor, flags int64, maxBlock int) bool {
	const uncompressed = 1 << 31
	for {
		header := littleEndian(c, 4)
		if header == 0 {
			return true
		}
		block := c.Bytes(header &^ uncompressed)
		if len(block) == 0 || len(block) > maxBlock { // the Java client takes an empty block for the end mark
			return false
		}
		if header&uncompressed == 0 && !isPortableLZ4Block(block, maxBlock) {
			return false
		}
		if flags&lz4BlockChecksum != 0 {
			c.Bytes(4)
		}
	}
}

// isPortableLZ4Block checks the rules for the end of a block, on which liblz4 relies, and the block's size.
func isPortableLZ4Block(block []byte, maxBlock int) bool {
	const minMatch, minLastLiterals, minAfterLastMatchStart = 4, 5, 12
	size, match := 0, 0
	for at := 0; at < len(block); {
		token := int(block[at])
		var literals int
		literals, at = lz4Length(block, at+1, token>>4)
		at += literals
		size += literals
		if at == len(block) {
			hasEnding := literals >= minLastLiterals && match+literals >= minAfterLastMatchStart
			return size <= maxBlock && (match == 0 || hasEnding)
		}
		match, at = lz4Length(block, at+2, token&15) // it follows the offset
		match += minMatch
		size += match
	}
	return false // it ends with a match
}

// lz4Length completes a length whose first four bits are n, and returns the position after it.
func lz4Length(block []byte, at, n int) (length, next int) {
	for more := n == 15; more && at < len(block); at++ {
		n += int(block[at])
		more = block[at] == 255
	}
	return n, at
}
