// SPDX-License-Identifier: Apache-2.0

// Package segment encodes, parses and scans segment and index files through an io.ReaderAt. It
// reports damage, and package recovery decides what to do about it. The format is described in
// docs/formats/segment.md.
//
// This package is not an API: it changes freely between releases.
package segment

import (
	"encoding/binary"
	"hash/crc32"
)

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

func checksum(p []byte) uint32 { return crc32.Checksum(p, castagnoli) }
