// SPDX-License-Identifier: Apache-2.0

package fanout_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"margay.dev/broker/internal/delivery/fanout"
)

// A wait for an offset ends when the offset commits and not before, regardless of other waits and
// cancellations.
func TestAwait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const offsets = 60
		h := fanout.NewHub(0, fanout.Position{})
		rng := rand.New(rand.NewPCG(1, 2))
		went := make([]int, offsets+1) // completed waits, by offset
		giveUp, stop := context.WithCancelCause(t.Context())
		defer stop(nil)
		why := errors.New("enough")
		var gaveUp atomic.Int64
		for _, offset := range rng.Perm(offsets) {
			go func() {
				if err := h.Await(t.Context(), uint64(offset)+1); err != nil {
					t.Error(err)
				}
				went[offset+1]++
			}()
			go func() {
				if err := h.Await(giveUp, offsets+1+uint64(offset)); !errors.Is(err, why) {
					t.Errorf("cancelled Await returned %v, want the cancellation's cause", err)
				}
				gaveUp.Add(1)
			}()
		}
		synctest.Wait()
		for n := range uint64(offsets) {
			if n == offsets/2 {
				stop(why)
			}
			publish(h, n, n+1)
			synctest.Wait()
			for offset := 1; offset <= offsets; offset++ {
				if want := uint64(offset) <= n+1; want != (went[offset] == 1) {
					t.Fatalf("at offset %d: %d waits for offset %d have returned", n+1, went[offset], offset)
				}
			}
		}
		if gaveUp.Load() != offsets || h.Awaited() != 0 {
			t.Errorf("%d waits were cancelled and %d remain, want all cancelled", gaveUp.Load(), h.Awaited())
		}
		if err := h.Await(t.Context(), offsets); err != nil {
			t.Error(err)
		}
		ended := errors.New("moved")
		go func() {
			if err := h.Await(t.Context(), offsets+1); !errors.Is(err, ended) {
				t.Errorf("Await returned %v, want the hub's error", err)
			}
		}()
		synctest.Wait()
		h.Close(ended)
		synctest.Wait()
		if err := h.Await(t.Context(), offsets+1); !errors.Is(err, ended) {
			t.Error(err)
		}
		if err := h.Await(t.Context(), offsets); err != nil {
			t.Errorf("Await of a committed offset after the hub ended: %v", err)
		}
	})
}
