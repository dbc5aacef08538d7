// SPDX-License-Identifier: Apache-2.0

package cache_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"margay.dev/broker/cache"
	"margay.dev/wire"
)

func TestShuffledLargeValuesAreReadAboutOnce(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, b *bench) {
		t.Helper()
		const keys = 300
		random := rand.New(rand.NewPCG(3, 3))
		for _, n := range random.Perm(keys) {
			size := 10 // the small ones must not mislead the estimate
			if n%3 != 0 {
				size = random.IntN(200 << 10)
			}
			b.put(rec(numberedKey(n), strings.Repeat("x", size+1)))
		}
		if reads := b.listAhead(func(string) {}); reads > keys*11/10 {
			t.Errorf("listing %d values took %d reads", keys, reads)
		}
		s, f := &countedReads{Shard: b.shard}, &wire.Get{}
		for n := range keys {
			f.Keys = append(f.Keys, []byte(numberedKey(n)))
		}
		for len(f.Keys) > 0 {
			got, err := new(cache.Getter).Get(t.Context(), s, f)
			if err != nil {
				t.Fatal(err)
			}
			for i := range got.Entries {
				b.sameEntry(&got.Entries[i], string(f.Keys[i]), wire.EntryValue)
			}
			f.Keys = f.Keys[len(got.Entries):]
		}
		if s.reads > keys*11/10 {
			t.Errorf("getting %d values took %d reads", keys, s.reads)
		}
	})
}
