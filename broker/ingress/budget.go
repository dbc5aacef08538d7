// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"errors"
	"time"

	"margay.dev/wire/code"
)

const (
	unbudgetedBytes = 4 << 10          // bytes of a body read before any budget is taken
	budgetStep      = 256 << 10        // the most budget taken ahead of the received bytes
	budgetTimeout   = 5 * time.Second  // how long a partly read body waits for more budget
	bodyTimeout     = 60 * time.Second // how long a body may take to arrive
	maxUntimedBody  = 16 << 10         // bodies up to this size skip the read timeout
)

// errBudgetExhausted means that the memory budget ran out in the middle of a body.
var errBudgetExhausted = errors.New("the broker has no memory budget left to receive the rest of the request")

// receive reads a publish into the buffer later used for storage and delivery. It takes the
// connection's budget at once, but the broker's only as bytes arrive, so that a stalled sender
// cannot block others. After a success the caller must call release.
func (l *lane) receive(ctx context.Context, n int64) (_ []byte, err error) {
	if err := l.conn.inflight.Acquire(ctx, n); err != nil {
		return nil, err
	}
	var held int64
	defer func() {
		if err != nil {
			l.conn.inflight.Release(n)
			l.conn.srv.inflight.Release(held)
			l.conn.srv.held.Add(-held)
		}
	}()
	if n > maxUntimedBody {
		late := time.AfterFunc(bodyTimeout, func() { l.lane.Reset(code.Timeout) })
		defer late.Stop()
	}
	take := func(total int64) error {
		if total == held {
			return nil
		}
		if err := l.takeBudget(ctx, total-held, held > 0); err != nil {
			return err
		}
		l.conn.srv.held.Add(total - held)
		held = total
		return nil
	}
	var buf []byte
	for come := int64(0); come < n; come = int64(len(buf)) {
		// Reserve in proportion to the bytes received, so that headers alone hold no budget.
		to := come + min(n-come, max(15*come, unbudgetedBytes), budgetStep)
		if come > 0 {
			if err := take(to); err != nil {
				return nil, err
			}
		}
		if int64(cap(buf)) < to {
			grown := make([]byte, come, min(n, max(to, 4*come)))
			copy(grown, buf)
			buf = grown
		}
		buf = buf[:to]
		if err := l.lane.ReadBody(buf[come:]); err != nil {
			return nil, err
		}
	}
	return buf, take(n) // a small body has taken no budget yet
}

// takeBudget takes n bytes of the broker's budget. A partly read body waits only briefly, because several
// of them could deadlock.
func (l *lane) takeBudget(ctx context.Context, n int64, begun bool) error {
	if l.conn.srv.inflight.TryAcquire(n) {
		return nil
	}
	if !begun {
		return l.conn.srv.inflight.Acquire(ctx, n)
	}
	ctx, cancel := context.WithTimeout(ctx, budgetTimeout)
	defer cancel()
	if err := l.conn.srv.inflight.Acquire(ctx, n); err != nil {
		return errBudgetExhausted
	}
	return nil
}

// release returns the budget of a publish of n bytes.
func (l *lane) release(n int64) {
	l.conn.inflight.Release(n)
	l.conn.srv.inflight.Release(n)
	l.conn.srv.held.Add(-n)
}
