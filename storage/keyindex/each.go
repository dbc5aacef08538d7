// SPDX-License-Identifier: Apache-2.0

package keyindex

import (
	"fmt"

	"margay.dev/wire/batch"
)

// Each calls f, in order, with the index entry of each keyed record in a batch. For a tombstone,
// m.Null is set and only the entry's offset and sequence are meaningful.
func Each(b batch.Batch, f func(m *batch.Meta, e Entry)) error {
	plain, err := plainSize(b)
	if err != nil {
		return fmt.Errorf("read the keys of batch %d: %w", b.Sequence(), err)
	}
	return each(b, plain, f)
}

func each(b batch.Batch, plain int, f func(m *batch.Meta, e Entry)) error {
	metas := b.Metas()
	relocated := b.IsCarried()
	var m batch.Meta
	for {
		ok, err := metas.Next(&m)
		if !ok || err != nil {
			return err
		}
		if m.Key != nil {
			f(&m, Entry{
				Offset:   metas.Offset(), // a relocated record keeps its original offset and time
				Sequence: b.Sequence(),
				Until:    until(metas.AppendTime(), m.TTL),
				Size:     share(b, &m, plain),
				Carried:  relocated,
			})
		}
	}
}
