// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"testing"
	"time"

	"margay.dev/broker/shard"
)

func TestRaisedDedupWindowCoversOnlyIDsThatHadNotExpired(t *testing.T) {
	l := newLog(t, shard.Config{DedupWindow: time.Second})
	for _, id := range []string{"expired", "live"} {
		l.tell(id)
		l.flush()
		l.now += 600_000
	}
	l.core.ForgetExpiredIDs(l.now)
	l.cfg.DedupWindow = time.Hour
	l.core.Update(l.cfg)
	l.now += time.Minute.Microseconds()
	for _, id := range []string{"expired", "live"} {
		l.tell(id)
		l.flush()
		if a := l.lastResponse(); a.Err != nil || a.Ack.Duplicate != (id == "live") {
			t.Errorf("the %s id got %+v, %v", id, a.Ack, a.Err)
		}
	}
}
