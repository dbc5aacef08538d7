// SPDX-License-Identifier: Apache-2.0

package queue_test

import (
	"testing"
	"time"

	"margay.dev/cluster/internal/history/queue"
)

func TestClaimsWithoutAFence(t *testing.T) {
	shared := func(then func(s *story, fetches func(queue.Moment, uint32) queue.ClaimID)) func(*story) {
		return func(s *story) {
			s.Group("g", queue.Group{AckWait: time.Hour})
			s.pushes(0)
			then(s, func(requested queue.Moment, attempt uint32) queue.ClaimID {
				return s.deliver(queue.Claim{Consumer: "kafka", Message: msg(0), Attempt: attempt, Requested: requested})
			})
		}
	}
	type fetch = func(queue.Moment, uint32) queue.ClaimID
	each(t, map[string]told{
		"released and accepted": {tell: shared(func(s *story, fetches fetch) {
			s.settles(fetches(s.Now(), 1), queue.Nack)
			s.settles(fetches(s.Now(), 2), queue.Ack)
			s.ends(nil)
		})},
		"recorded after its successor": {tell: shared(func(s *story, fetches fetch) {
			requested := s.Now()
			s.settles(s.gets("native", 0, 1, 1), queue.Ack)
			s.unconfirmed(fetches(requested, 1), queue.Ack)
			s.ends(nil)
		})},
		"returns after an ack": {want: broken(queue.Undone), tell: shared(func(s *story, fetches fetch) {
			s.settles(s.gets("native", 0, 1, 1), queue.Ack)
			fetches(s.Now(), 1)
		})},
		"acked again after an accept": {want: broken(queue.TwoEnds), tell: shared(func(s *story, fetches fetch) {
			s.settles(fetches(s.Now(), 1), queue.Ack)
			s.settles(s.gets("native", 0, 1, 1), queue.Ack)
			s.ends(nil)
		})},
		"a release does not count": {want: broken(queue.Forgotten), tell: shared(func(s *story, fetches fetch) {
			s.settles(fetches(s.Now(), 1), queue.Nack)
			fetches(s.Now(), 1)
		})},
		"gone after a release": {want: broken(queue.Lost), tell: shared(func(s *story, fetches fetch) {
			s.settles(fetches(s.Now(), 1), queue.Nack)
			s.ends(nil)
		})},
	})
}
