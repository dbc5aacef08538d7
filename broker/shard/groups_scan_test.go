// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"testing"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func TestFailedScanIsRetriedWithBackoff(t *testing.T) {
	for _, cause := range []code.Code{code.Quarantined, code.Internal} {
		r := newGroupRig(t, Config{})
		r.push(batch.Record{Value: []byte("v")})
		r.create(nil)
		r.slow = true
		c, removed := r.join(), 0
		scans := map[bool]int{} // by whether the group asked, or the expiry scan or the delay index
		for range 300 {
			for len(r.waiting) > 0 {
				x := r.waiting[0]
				scans[x.Group != nil]++
				r.waiting = r.waiting[1:]
				r.step(&GroupsScanned{group.Scanned{Scan: x, Next: x.From, Err: code.New(cause, "read failed")}})
			}
			r.now += 1_000_000
			if r.step(Time{}); c.Err != nil { // a consumer with other shards rejoins
				c, removed = r.join(), removed+1
			}
		}
		if max(scans[true], scans[false]) > 20 || (cause == code.Quarantined && removed < 290) {
			t.Errorf("%v: %v scans and %d removed consumers in five minutes", cause, scans, removed)
		}
		r.slow, r.now = false, r.now+60_000_000
		r.step(Time{})
		if len(r.take(r.join()))+len(r.take(c)) == 0 && len(r.waiting) == 0 {
			t.Errorf("%v: the group does not resume once the log is readable", cause)
		}
	}
}
