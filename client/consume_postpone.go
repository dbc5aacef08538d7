// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// refusedPostponeWait is how long Handle holds a message whose delay is out of range.
const refusedPostponeWait = time.Second

// Postpone has the message redelivered after the given delay without counting an attempt. Use it if
// the message cannot be processed yet. Its TTL keeps running. With [GroupConfig.OrderByKey], later
// messages of its key wait for it.
func (m *Message) Postpone(ctx context.Context, after time.Duration) error {
	return m.PostponeAsync(after).Wait(ctx)
}

// PostponeAsync is like [Message.Postpone] but never blocks.
func (m *Message) PostponeAsync(after time.Duration) *Settlement {
	if after < 0 || after > batch.MaxSchedule {
		return &Settlement{err: code.New(code.BadRequest, "postpone %s: delay %v is out of range: want 0 to %v", m.ID(), after, batch.MaxSchedule)}
	}
	return m.settle(wire.SettlePostpone, uint64((after+time.Microsecond-1)/time.Microsecond), "")
}

// PostponeError is the error that [PostponeMessage] returns.
type PostponeError struct{ After time.Duration }

func (p *PostponeError) Error() string { return fmt.Sprintf("postponed for %v", p.After) }

// PostponeMessage returns an error that makes [Consumer.Handle] call [Message.Postpone]. A negative
// delay counts as zero. If the delay is too long, Handle logs the error, holds the message for a
// second, and releases it. No attempt is counted then either.
func PostponeMessage(after time.Duration) error { return &PostponeError{max(after, 0)} }

// postpone settles the message if its handler asked for a postponement.
func (h *handler) postpone(ctx context.Context, m *Message, result error) {
	p, asked := errors.AsType[*PostponeError](result)
	if !asked || m.Settled() {
		return
	}
	refused := m.PostponeAsync(p.After).err
	if refused == nil || refused.Code != code.BadRequest {
		return
	}
	h.g.c.cfg.logger.Error("releasing a message instead of postponing it", "queue", h.g.q.name, "group", h.g.group, "error", refused)
	wait.Sleep(ctx, refusedPostponeWait) // a release is redelivered at once
	m.settle(wire.SettleRelease, 0, "")
}
