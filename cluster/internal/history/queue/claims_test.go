// SPDX-License-Identifier: Apache-2.0

package queue_test

import (
	"testing"
	"time"

	"margay.dev/cluster/internal/history/queue"
)

func TestClaims(t *testing.T) {
	each(t, map[string]told{
		"sequential deliveries": {func(s *story) {
			s.pushes(0, 1, 2)
			a, b := s.gets("a", 0, 1, 1), s.gets("b", 1, 2, 1)
			s.settles(b, queue.Ack)
			s.settles(a, queue.Nack)
			s.settles(s.gets("b", 0, 3, 2), queue.Ack)
			s.ends([]uint64{2})
		}, nil},
		"overlap": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 1)
			s.gets("b", 0, 2, 1)
		}, broken(queue.Overlap)},
		"redelivered during an extension": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.confirmed(queue.Settlement{Claim: a, Op: queue.Extend, For: 3 * time.Hour}, queue.SettleAnswer{})
			s.now += 2 * 3600 * second
			s.gets("b", 0, 2, 2)
		}, broken(queue.Overlap)},
		"redelivered after an extension expires": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.confirmed(queue.Settlement{Claim: a, Op: queue.Extend, For: time.Minute}, queue.SettleAnswer{})
			s.now += 60 * second
			s.gets("b", 0, 2, 2)
		}, nil},
		"redelivered after an unconfirmed extension expires": {func(s *story) {
			s.pushes(0)
			s.Settle(queue.Settlement{Claim: s.gets("a", 0, 1, 1), Op: queue.Extend, For: time.Minute, NotBefore: s.now})
			s.now += 60 * second
			s.gets("b", 0, 2, 2)
		}, nil},
		"redelivered after the claim expires": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 1)
			s.now += 3600 * second
			s.gets("b", 0, 2, 2)
		}, nil},
		"redelivered after the holder disconnects": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 1)
			s.Gone("g", "a", false)
			s.gets("b", 0, 2, 2)
		}, nil},
		"redelivered after another consumer disconnects": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 1)
			s.Gone("g", "b", false)
			s.gets("c", 0, 2, 1)
		}, broken(queue.Overlap)},
		"redelivered after a refused nack": {func(s *story) {
			s.pushes(0)
			s.refused(s.gets("a", 0, 1, 1), queue.Nack)
			s.gets("b", 0, 2, 1)
		}, broken(queue.Overlap, queue.Denied)},
		"redelivered by a new leader": {func(s *story) {
			s.pushes(0)
			s.gets("a", 0, 1, 1)
			s.gen = 2
			s.settles(s.gets("b", 0, 1, 1), queue.Ack)
			s.ends(nil)
		}, nil},
		"ack accepted after a leader change": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.LeaderEnds(0)
			s.settles(a, queue.Ack)
			s.ends(nil)
		}, nil},
		"late ack accepted after redelivery": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.now += 3600 * second
			b := s.gets("b", 0, 2, 2)
			s.settles(a, queue.Ack)
			s.refused(b, queue.Ack)
		}, broken(queue.Stolen)},
		"late ack accepted after a restart and redelivery": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.gen = 2
			s.gets("b", 0, 1, 1)
			s.settles(a, queue.Ack)
		}, broken(queue.Stolen)},
		"late nack accepted after redelivery": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.now += 3600 * second
			s.gets("b", 0, 2, 2)
			s.settles(a, queue.Nack)
		}, broken(queue.Stolen)},
		"ack of a valid claim refused": {func(s *story) {
			s.pushes(0)
			s.refused(s.gets("a", 0, 1, 1), queue.Ack)
		}, broken(queue.Denied)},
		"ack refused after the claim expires": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.now += 3600 * second
			s.refused(a, queue.Ack)
		}, nil},
		"second ack refused": {func(s *story) {
			s.pushes(0)
			a := s.gets("a", 0, 1, 1)
			s.settles(a, queue.Ack)
			s.refused(a, queue.Ack)
			s.ends(nil)
		}, nil},
		"delivery id reused": {func(s *story) {
			s.pushes(0, 1)
			s.gets("a", 0, 1, 1)
			s.gets("b", 1, 1, 1)
		}, broken(queue.Repeated)},
		"delivery id decreases": {func(s *story) {
			s.pushes(0, 1)
			s.gets("a", 0, 2, 1)
			s.gets("b", 1, 1, 1)
		}, broken(queue.Repeated)},
		"deliveries exceed the consumer's credit": {func(s *story) {
			s.pushes(0, 1, 2)
			s.Credit("g", "a", 2)
			a := s.gets("a", 0, 1, 1)
			s.gets("a", 1, 2, 1)
			s.unconfirmed(a, queue.Ack)
			s.gets("a", 2, 3, 1)
			s.Credit("g", "a", 3)
			s.pushes(3, 4)
			s.gets("a", 3, 4, 1)
			s.wants()
			s.gets("a", 4, 5, 1)
		}, broken(queue.Overfull)},
		"delivered while paused": {func(s *story) {
			s.pushes(0, 1)
			s.orders(queue.Pause)
			s.orders(queue.Resume)
			s.gets("a", 0, 1, 1)
			s.wants()
			s.orders(queue.Pause)
			s.gets("a", 1, 2, 1)
		}, broken(queue.Paused)},
		"undeclared group": {func(s *story) {
			s.pushes(0)
			s.HandOut(queue.Claim{Group: "h", Body: body(0)})
		}, broken(queue.Unusable)},
	})
}
