// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/rand/v2"

	"margay.dev/cluster/history"
)

// A value starts with its producer and number, and the rest is taken from a shared block. A reader
// can therefore verify every byte without remembering what was published.
const (
	headerBytes = 12
	blockSize   = 256 << 10
)

var (
	errShort = errors.New("it is shorter than its header")
	errBytes = errors.New("its bytes are not those that were published")
)

// block returns the bytes from which records are filled.
func block() []byte {
	b := make([]byte, blockSize)
	rng := rand.NewChaCha8([32]byte{1})
	_, _ = rng.Read(b) // never fails
	return b
}

// fill returns the part of the block that ends a value of n bytes in total.
func fill(block []byte, t history.Tag, n int) []byte {
	at := int((t.N*2654435761 + uint64(t.Producer)*97) % uint64(blockSize-n))
	return block[at : at+n-headerBytes]
}

func makeValue(block []byte, t history.Tag, size int) []byte {
	v := make([]byte, 0, size)
	v = binary.LittleEndian.AppendUint32(v, t.Producer)
	v = binary.LittleEndian.AppendUint64(v, t.N)
	return append(v, fill(block, t, size)...)
}

// check verifies a value and returns its tag and a digest.
func check(block, value []byte) (history.Tag, uint32, error) {
	if len(value) < headerBytes || len(value) >= blockSize {
		return history.Tag{}, 0, errShort
	}
	t := history.Tag{Producer: binary.LittleEndian.Uint32(value), N: binary.LittleEndian.Uint64(value[4:])}
	if !bytes.Equal(value[headerBytes:], fill(block, t, len(value))) {
		return t, 0, errBytes
	}
	return t, crc32.ChecksumIEEE(value[:headerBytes]) ^ uint32(len(value)), nil
}
