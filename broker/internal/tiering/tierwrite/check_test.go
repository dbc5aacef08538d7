// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"context"
	"crypto/md5"
	"testing"

	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// checksumming is a store that reports a fixed checksum, and counts the bytes that are read.
type checksumming struct {
	tier.Store
	sum  tier.MD5
	read int
}

func (c *checksumming) Checksum(context.Context, string) (tier.MD5, error) { return c.sum, nil }

func (c *checksumming) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	data, err := c.Store.Get(ctx, name, offset, length)
	c.read += len(data)
	return data, err
}

func TestCheckDownloadsOnlyWithoutAMatchingChecksum(t *testing.T) {
	r := newRig(t)
	w := r.writer(0)
	row, err := r.upload(w)
	r.must(err)
	name := tier.NameOf(batch.LogID{1}, 0, row)
	data, err := r.Get(t.Context(), name.String(), 0, row.Size())
	r.must(err)
	for sum, downloads := range map[tier.MD5]bool{md5.Sum(data): false, {1}: true} {
		store := &checksumming{Store: r, sum: sum}
		w.store = store
		r.must(w.checkObject(t.Context(), name, row.Size()))
		if store.read >= len(data) != downloads {
			t.Errorf("with the checksum %x, %d of %d bytes were read", sum, store.read, len(data))
		}
	}
}
