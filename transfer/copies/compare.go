// SPDX-License-Identifier: Apache-2.0

package copies

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"

	"margay.dev/wire"
)

// digests is a position in the digests of one replica.
type digests struct {
	broker string
	fetch  func() ([]byte, error) // returns whole digests, or none at the end
	rest   []byte
	ended  bool
}

// peek returns the sequence of the next digest, or math.MaxUint64 at the end.
func (d *digests) peek() (sequence uint64, err error) {
	if len(d.rest) == 0 && !d.ended {
		if d.rest, err = d.fetch(); err != nil {
			return 0, fmt.Errorf("%s: %w", d.broker, err)
		}
		d.ended = len(d.rest) == 0
	}
	if len(d.rest) < wire.CopyDigestSize {
		return math.MaxUint64, nil
	}
	return binary.LittleEndian.Uint64(d.rest), nil
}

// comparison is the result of [compare].
type comparison struct {
	batches uint64 // batches that all replicas have
	// absent is the last batch that only some replicas have, and lacking one of the others. That is
	// a fault unless retention has deleted the batch.
	absent  uint64
	lacking string
}

// compare merges the digests by sequence, and returns an error for the first batch that differs.
func compare(replicas []*digests) (c comparison, err error) {
	next := make([]uint64, len(replicas))
	for {
		first := 0
		for i, r := range replicas {
			if next[i], err = r.peek(); err != nil {
				return c, err
			}
			if next[i] < next[first] {
				first = i
			}
		}
		sequence := next[first]
		if sequence == math.MaxUint64 {
			return c, nil
		}
		want, everywhere := replicas[first].rest[:wire.CopyDigestSize], true
		for i, r := range replicas {
			if next[i] != sequence {
				c.absent, c.lacking, everywhere = sequence, r.broker, false
				continue
			}
			var same bool
			if r.rest, same = bytes.CutPrefix(r.rest, want); !same {
				return c, fmt.Errorf("batch %d differs between %s and %s",
					sequence, replicas[first].broker, r.broker)
			}
		}
		if everywhere {
			c.batches++
		}
	}
}
