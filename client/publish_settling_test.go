// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire/batch"
)

func anySettledMessage() *settledMessage {
	return &settledMessage{settlement: batch.Settlement{Group: 1, Tokens: []batch.SettledToken{{HandOut: 1}}}}
}

func TestSettlingOnAnEndedLaneReportsWhyItEnded(t *testing.T) {
	p, r := offline(1)
	r.limits.Records = 1
	p.ctx, p.cancel = context.WithCancel(t.Context())
	p.cancel()
	r.lanes[0].end(nil)
	_, err := p.publishSettling(t.Context(), []Record{{}}, anySettledMessage())
	if !errors.Is(err, ErrClosed) {
		t.Errorf("got %v, want closed", err)
	}
}

func TestSettlingCountsTheWaitForTheBufferAgainstADeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, r := offline(1)
		r.limits.Records = 1
		recs := []Record{Record{}.With(ReplyWithin(time.Minute))}
		// Fill the buffer and its overdraft, so that the publish must wait.
		total := p.c.cfg.bufferBytes
		p.c.budget.TryAcquire(total)
		for borrowed := true; borrowed; {
			borrowed = p.c.budget.overdrawn.Borrow(recs[0].size(), total)
		}
		start := time.Now()
		go p.publishSettling(t.Context(), recs, anySettledMessage())
		time.Sleep(time.Second)
		p.c.budget.Weighted.Release(total)
		synctest.Wait()
		if began := r.lanes[0].flights(nil)[0].began[0]; !began.Equal(start) {
			t.Errorf("the deadline counts from %v after the call", began.Sub(start))
		}
		r.settleAll()
	})
}
