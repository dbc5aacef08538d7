// SPDX-License-Identifier: Apache-2.0

package shardlog

import "margay.dev/storage"

// Indexed is a [Log] as the time index reads it.
type Indexed struct{ Log *Log }

// Segments lists the log's segments. The log must exist.
func (x Indexed) Segments() []storage.SegmentInfo { return x.Log.Load().Segments() }

// Read is like [Log.ReadChunk], but checks the error.
func (x Indexed) Read(seq, until uint64) ([]byte, error) {
	chunk, err := x.Log.ReadChunk(seq, until)
	return chunk, x.Log.Check(err)
}
