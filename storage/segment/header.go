// SPDX-License-Identifier: Apache-2.0

package segment

import (
	"errors"
	"fmt"

	"margay.dev/wire/batch"
)

// HeaderSize is the size of a segment file's header. The first batch follows it.
const HeaderSize = 48

// Version is the version of segment and index files that this release writes, and the only one it reads.
const Version = 1

const segmentMagic = "MARGAYSG"

// Errors in the header of a segment or index file.
var (
	// ErrShort means that the file ends before its header does.
	ErrShort = errors.New("file is too short to hold its header")
	// ErrMagic means that the file is not of the expected type.
	ErrMagic = errors.New("not a segment or index file (wrong magic number)")
	// ErrChecksum means that the bytes are not those that were written.
	ErrChecksum = errors.New("checksum does not match")
	// ErrNewer means that a newer release wrote the data. This release must not read or truncate
	// it.
	ErrNewer = errors.New("written by a newer release")
	// ErrIndex means that an index contradicts itself. It is derived, so it is rebuilt.
	ErrIndex = errors.New("index is inconsistent")
)

// Header names the shard that a segment file belongs to and the sequence of its first batch.
type Header struct {
	ID    batch.LogID
	Shard uint32
	Base  uint64
}

// Append appends the header's bytes.
func (h Header) Append(dst []byte) []byte {
	from := len(dst)
	dst = append(dst, segmentMagic...)
	dst = le.AppendUint16(dst, Version)
	dst = le.AppendUint16(dst, 0) // flags
	dst = le.AppendUint32(dst, h.Shard)
	dst = append(dst, h.ID[:]...)
	dst = le.AppendUint64(dst, h.Base)
	dst = le.AppendUint32(dst, 0) // reserved
	return le.AppendUint32(dst, checksum(dst[from:]))
}

// ParseHeader parses a segment's header. If the checksum matches but the version or a flag is
// unknown, it returns [ErrNewer]. Any other error means damage.
func ParseHeader(b []byte) (Header, error) {
	if len(b) < HeaderSize {
		return Header{}, fmt.Errorf("parse segment header: only %d bytes are present: %w", len(b), ErrShort)
	}
	if string(b[:8]) != segmentMagic {
		return Header{}, fmt.Errorf("parse segment header: %w", ErrMagic)
	}
	if checksum(b[:44]) != le.Uint32(b[44:]) {
		return Header{}, fmt.Errorf("parse segment header: %w", ErrChecksum)
	}
	if v, flags := le.Uint16(b[8:]), le.Uint16(b[10:]); v != Version || flags != 0 || le.Uint32(b[40:]) != 0 {
		return Header{}, fmt.Errorf("parse segment header: unsupported version %d or flags %#x: %w", v, flags, ErrNewer)
	}
	h := Header{Shard: le.Uint32(b[12:]), Base: le.Uint64(b[32:])}
	copy(h.ID[:], b[16:32])
	return h, nil
}
