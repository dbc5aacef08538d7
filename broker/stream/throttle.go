// SPDX-License-Identifier: Apache-2.0

package stream

import (
	"time"

	"margay.dev/broker/internal/accounting/quota"
)

// throttle pauses deliveries while a quota is exhausted. Commits and progress reports continue.
type throttle struct {
	account quota.Account
	bytes   int         // most bytes that the current step may take from one source; 0 while paused
	resume  *time.Timer // nil before the first pause
}

// ChargeTo subjects the subscription to an account's outbound quotas. Call it before the first Step.
func (s *Subscription) ChargeTo(a quota.Account) { s.throttle.account = a }

// Throttled reports whether a quota kept the last Step from delivering. If so,
// [Subscription.Ready] receives a value when another Step is due.
func (s *Subscription) Throttled() bool { return s.throttle.bytes == 0 }

// checkQuota sets the size of the next delivery, or schedules a wake-up if there can be none.
func (s *Subscription) checkQuota() {
	t := &s.throttle
	records, pause := t.account.Deliverable(quota.AssumedRecord)
	t.bytes = min(records, readChunk/quota.AssumedRecord) * quota.AssumedRecord
	switch {
	case records > 0:
	case t.resume == nil:
		t.resume = time.AfterFunc(pause, s.queue.Wake)
	default:
		t.resume.Reset(pause)
	}
}
