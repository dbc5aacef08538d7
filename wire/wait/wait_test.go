// SPDX-License-Identifier: Apache-2.0

package wait

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleepEndsWithItsTimeItsContextOrASignal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
		defer cancel()
		wake := make(chan struct{}, 1)
		Signal(wake)
		Signal(wake)
		for _, want := range []struct {
			took time.Duration
			ok   bool
		}{{0, true}, {time.Minute, true}, {30 * time.Second, false}} {
			began := time.Now()
			ok := SleepOrWake(ctx, time.Minute, wake)
			if took := time.Since(began); ok != want.ok || took != want.took {
				t.Errorf("got %v after %v, want %+v", ok, took, want)
			}
		}
		if Sleep(ctx, time.Minute) {
			t.Error("Sleep ignores a context that has ended")
		}
	})
}

func TestBackoffDoublesUpToItsMaximumUntilReset(t *testing.T) {
	b := Backoff{First: 3, Max: 20}
	for range 2 {
		for i, want := range []time.Duration{3, 6, 12, 20, 20} {
			if got := b.Next(); got != want {
				t.Errorf("pause %d is %v, want %v", i, got, want)
			}
		}
		b.Reset()
	}
}
