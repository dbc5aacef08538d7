// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// Q18
func TestCallThatExpiresAfterAFailureHasItsLastError(t *testing.T) {
	r := newFilterRig(t, Config{})
	r.create(nil)
	r.call(batch.Record{TTL: 500 * time.Millisecond})
	nack := r.settling(group.Nack, 0, r.take(r.join())[0])
	nack.List[0].Tokens[0].Reason = "database down"
	r.step(nack)
	want := func(state batch.CallState) {
		t.Helper()
		if a := r.outcome(0); a.Err != nil || a.Outcome.State != state || a.Outcome.Reason != "database down" {
			t.Errorf("got %+v, %v; want state %d", a.Outcome, a.Err, state)
		}
	}
	want(batch.CallPending)
	r.pass(500 * time.Millisecond)
	for range 3 { // then from the entries, and from a checkpoint
		want(batch.CallExpired)
		r.open()
		r.c.Roll(r.now, -1, &r.eff)
		r.perform()
	}
}
