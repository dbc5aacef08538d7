// SPDX-License-Identifier: Apache-2.0

package wait

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestStallTimeoutCountsFromTheLastProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outer, cancelOuter := WithStallTimeout(t.Context(), 2*time.Second)
		defer cancelOuter()
		inner, cancelInner := WithStallTimeout(outer, 3*time.Second)
		defer cancelInner()
		derived, cancel := context.WithCancel(inner)
		defer cancel()
		for range 10 {
			time.Sleep(time.Second)
			Progress(derived)
		}
		last := time.Now()
		<-derived.Done()
		if took := time.Since(last); took != 2*time.Second {
			t.Errorf("the context ended %v after the last progress", took)
		}
		for i, err := range []error{outer.Err(), inner.Err(), derived.Err(), context.Cause(derived)} {
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("error %d is %v", i, err)
			}
		}
	})
}

func TestCancellationIsNoStall(t *testing.T) {
	ctx, cancel := WithStallTimeout(t.Context(), time.Hour)
	cancel()
	if !errors.Is(ctx.Err(), context.Canceled) {
		t.Errorf("got %v", ctx.Err())
	}
}
