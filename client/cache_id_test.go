// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"testing"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
)

func TestWriteForAnotherCacheIsRefused(t *testing.T) {
	b := fakebroker.New(t)
	l := b.AddCache(stream, 1)
	k, other := connect(t, b).Cache("orders"), l.ID
	other[0]++
	_, err := k.Put(within(t), "k", []byte("wrong"), client.IfCacheID(other))
	wantError(t, err, client.ErrDeleted, client.Fatal)
	_, err = k.Delete(within(t), "k", client.IfCacheID(other), client.IfVersion(1))
	wantError(t, err, client.ErrDeleted, client.Fatal)
	if _, err := k.Put(within(t), "k", []byte("right"), client.IfCacheID(l.ID)); err != nil {
		t.Fatal(err)
	}
	if got := b.Values(l, 0); len(got) != 1 || got[0] != "right" {
		t.Errorf("stored %q", got)
	}
}
