// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/client"
)

// shareFailure is what an application does about a poll with a bad record. It reports whether the member has ended.
type shareFailure func(m *javaMember, poll []*javaRecord, bad int) (ended bool)

func shareFailures() map[string]shareFailure {
	mark := func(records []*javaRecord, status kgo.AckStatus) {
		for _, r := range records {
			r.status = status
		}
	}
	return map[string]shareFailure{
		"releases the poll": func(_ *javaMember, poll []*javaRecord, _ int) bool {
			mark(poll, kgo.AckRelease)
			return false
		},
		"closes": func(m *javaMember, _ []*javaRecord, _ int) bool {
			m.close()
			return true
		},
		"releases in the closing request": func(m *javaMember, poll []*javaRecord, bad int) bool {
			mark(poll[:bad], kgo.AckAccept)
			poll[bad].status = kgo.AckRelease
			m.close()
			return true
		},
		"crashes": func(m *javaMember, _ []*javaRecord, _ int) bool {
			m.crash()
			return true
		},
		"hangs": func(m *javaMember, _ []*javaRecord, _ int) bool {
			time.Sleep(time.Minute)
			m.crash()
			return true
		},
	}
}

// workWithBadRecord restarts a member until no record is left. The record "3" of q's first partition is bad. It
// returns the sizes of the polls that had it.
func (s sessionSite) workWithBadRecord(fail shareFailure, topics ...string) (sizes []int) {
	s.tb.Helper()
	q := s.dial().rawShare("", "q").topics[0]
	cfg := javaConfig{group: "g", topics: topics, maxRecords: 500}
	for m := s.javaMember(cfg); len(sizes) <= 20; {
		poll := m.poll(5 * time.Second)
		if len(poll) == 0 {
			break
		}
		bad := slices.IndexFunc(poll, func(r *javaRecord) bool { return r.topic == q && r.index == 0 && r.value == "3" })
		if bad < 0 {
			continue
		}
		sizes = append(sizes, len(poll))
		if fail(m, poll, bad) {
			m = s.javaMember(cfg)
		}
	}
	return sizes
}

func (s sessionSite) expectOutcome(acked, dead int) {
	s.tb.Helper()
	info, err := s.jobs.Group("g").Info(within(s.tb))
	must(s.tb, err)
	if int(info.Totals.Acked) != acked || int(info.Dead) != dead {
		s.tb.Errorf("%d records are accepted and %d are dead, want %d and %d", info.Totals.Acked, info.Dead, acked, dead)
	}
}

func TestShareConsumerLosesOnlyItsBadRecord(t *testing.T) {
	for name, fail := range shareFailures() {
		for _, limit := range []int{2, 3, 5} {
			t.Run(fmt.Sprint(name, "/", limit), func(t *testing.T) {
				simulateSession(t, client.GroupConfig{MaxAttempts: limit}, func(t *testing.T, s sessionSite) {
					other := s.withSessionQueue("other", client.GroupConfig{MaxAttempts: limit})
					s.pushNumbers("q", 20)
					s.pushNumbers("other", 20)
					if sizes := s.workWithBadRecord(fail, "q", "other"); len(sizes) != limit || sizes[limit-1] != 1 {
						t.Errorf("the polls with the bad record had %v records, want %d polls and the last alone", sizes, limit)
					}
					s.expectOutcome(19, 1)
					other.expectOutcome(20, 0)
				})
			})
		}
	}
}

// Each broker isolates its own last attempts, so a consumer may hold one of each.
func TestShareConsumerOfSeveralBrokersLosesAtMostOneRecordOfEach(t *testing.T) {
	for _, name := range []string{"releases the poll", "closes", "crashes"} {
		fail := shareFailures()[name]
		t.Run(name, func(t *testing.T) {
			simulateShareCluster(t, client.GroupConfig{MaxAttempts: 3}, func(t *testing.T, c shareCluster) {
				cfg := javaConfig{group: "g", topics: []string{"q"}, maxRecords: 500, dial: c.bubble.Network.Dial}
				c.fill(20, 0, 1, 2)
				for m, failures := c.javaMember(cfg), 0; failures <= 20; {
					poll := m.poll(30 * time.Second)
					if len(poll) == 0 {
						break
					}
					bad := slices.IndexFunc(poll, func(r *javaRecord) bool { return r.index == 0 && r.value == "3" })
					if bad < 0 {
						continue
					}
					failures++
					if fail(m, poll, bad) {
						m = c.javaMember(cfg)
					}
				}
				info, err := c.jobs.Group("g").Info(within(t))
				must(t, err)
				if info.Dead < 1 || info.Dead > 3 || info.Totals.Acked+info.Dead != 60 {
					t.Errorf("%d of 60 records are accepted and %d are dead, want 1 to 3 dead and the rest accepted", info.Totals.Acked, info.Dead)
				}
			})
		})
	}
}

func TestSharePollsShrinkAsAttemptsRunOut(t *testing.T) {
	for _, name := range []string{"releases the poll", "crashes"} {
		t.Run(name, func(t *testing.T) {
			simulateSession(t, client.GroupConfig{MaxAttempts: 5}, func(t *testing.T, s sessionSite) {
				s.pushNumbers("q", 500)
				if got, want := s.workWithBadRecord(shareFailures()[name], "q"), []int{500, 500, 500, 250, 1}; !slices.Equal(got, want) {
					t.Errorf("the polls with the bad record had %v records, want %v", got, want)
				}
				s.expectOutcome(499, 1)
			})
		})
	}
}

func TestShareCloseIsFreeWithOneAttempt(t *testing.T) {
	simulateSession(t, client.GroupConfig{MaxAttempts: 5}, func(t *testing.T, s sessionSite) {
		s.push("a", "b")
		m := s.dial().rawShare("m", "q")
		m.expect("a:1 b:1", 5)
		must(t, s.jobs.Group("g").Update(within(t), client.GroupConfig{MaxAttempts: 1})) // the session has read the old limit
		m.close(rawAck(0, 0, kgo.AckRelease))
		m.expect("a:1", 1)
		m.close()
		franz := s.member()
		franz.expect("a:1 b:1")
		time.Sleep(50 * time.Millisecond) // its next fetch is in flight
		franz.Close()
		m.expect("a:1 b:1", 5)
		s.expectGroup("0 acked, 0 failed, 2 held, 0 dead")
	})
}

// franz-go fetches ahead, so a member may hold one response while it gets the next.
func TestShareLastAttemptWaitsForTheRecordsAheadOfIt(t *testing.T) {
	simulateSession(t, client.GroupConfig{MaxAttempts: 2}, func(_ *testing.T, s sessionSite) {
		s.push("a", "b")
		m := s.dial().rawShare("m", "q")
		m.expect("a:1 b:1", 5)
		m.expect("", 5, rawAck(0, 0, kgo.AckRelease))
		s.push("c")
		m.expect("", 5) // or a member that always holds something would never get it
		m.expect("a:2", 5, rawAck(1, 1, kgo.AckAccept))
		m.expect("", 5)
		m.expect("c:1", 5, rawAck(0, 0, kgo.AckAccept))
		s.expectGroup("2 acked, 1 failed, 1 held, 0 dead")
	})
}

func TestShareLastAttemptDoesNotWaitForARenewedRecord(t *testing.T) {
	simulateSession(t, client.GroupConfig{MaxAttempts: 2}, func(t *testing.T, s sessionSite) {
		s.push("a", "long")
		m := s.dial().rawShare("m", "q")
		m.expect("a:1 long:1", 5)
		renewal := m.request(0, rawAck(0, 1, kgo.AckRelease, kgo.AckRenew))
		renewal.IsRenewAck, renewal.MaxBytes, renewal.MaxWaitMillis = true, 0, 0
		if got := m.exchange(renewal); got != "" {
			t.Fatalf("renew: %s", got)
		}
		m.expect("a:2", 5)
	})
}

func TestShareConsumerThatFetchesAheadLosesOnlyItsBadRecord(t *testing.T) {
	simulateSession(t, client.GroupConfig{MaxAttempts: 3}, func(t *testing.T, s sessionSite) {
		s.pushNumbers("q", 40)
		for range 3 {
			m := s.franz(kgo.ConsumeTopics("q"), kgo.ShareGroup("g"), kgo.ShareMaxRecords(20), kgo.FetchMaxWait(300*time.Millisecond))
			for !slices.ContainsFunc(poll(t, m, 1), func(r *kgo.Record) bool { return string(r.Value) == "3" }) {
				time.Sleep(10 * time.Millisecond)
			}
			time.Sleep(time.Second) // the next response arrives meanwhile
			m.Close()
		}
		if again := s.workWithBadRecord(shareFailures()["closes"], "q"); len(again) > 0 {
			t.Errorf("the bad record was delivered %d times too often", len(again))
		}
		s.expectOutcome(39, 1)
	})
}

// Without a limit of attempts, such a record is delivered alone for ever.
func TestShareRecordThatKeepsFailingDoesNotStopOtherTopics(t *testing.T) {
	simulateSession(t, client.GroupConfig{MaxAttempts: client.Unlimited}, func(t *testing.T, s sessionSite) {
		s.withSessionQueue("other", client.GroupConfig{})
		s.push("bad")
		m := s.javaMember(javaConfig{group: "g", topics: []string{"q", "other"}, maxRecords: 100})
		work := func(polls int) (accepted int) {
			for range polls {
				for _, r := range m.poll(time.Second) {
					if r.value == "bad" {
						r.status = kgo.AckRelease
					} else {
						accepted++
					}
				}
			}
			return accepted
		}
		work(20)
		s.pushNumbers("other", 500)
		if accepted := work(20); accepted != 500 {
			t.Errorf("20 polls had %d of 500 good records", accepted)
		}
	})
}
