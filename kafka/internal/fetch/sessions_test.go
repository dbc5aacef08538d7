// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"margay.dev/kafka/internal/errcode"
)

// limitFor returns a limit that holds the given number of partitions of topic t.
func limitFor(partitions int64) SessionLimit {
	return SessionLimit{Bytes: semaphore.NewWeighted(partitions * (sessionPartitionBytes + 1)), Open: prometheus.NewGauge(prometheus.GaugeOpts{Name: "open"})}
}

// next returns the session's next request, which lists count partitions of topic t from first on.
func (s *session) next(first, count int32) *kmsg.FetchRequest {
	t := kmsg.FetchRequestTopic{Topic: "t"}
	for i := range count {
		t.Partitions = append(t.Partitions, kmsg.FetchRequestTopicPartition{Partition: first + i})
	}
	return &kmsg.FetchRequest{Version: 12, SessionID: s.id, SessionEpoch: s.epoch, Topics: []kmsg.FetchRequestTopic{t}}
}

func (s *session) expect(t *testing.T, what string, r *kmsg.FetchRequest, wantServes bool, want int16) {
	t.Helper()
	if _, serves, refusal := s.begin(r, time.Time{}); serves != wantServes || refusal != want {
		t.Fatalf("%s: the session serves it: %v, error %d", what, serves, refusal)
	}
}

func TestSessionsShareABoundedMemory(t *testing.T) {
	limit := limitFor(10)
	a, b := session{limit: limit}, session{limit: limit}
	a.expect(t, "within the limit", a.next(0, 6), true, errcode.None)
	b.expect(t, "beyond it", b.next(0, 5), false, errcode.None)
	r := a.next(0, 0)
	r.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "t", Partitions: []int32{5, 5, 77}}}
	a.expect(t, "forgetting one", r, true, errcode.None)
	b.expect(t, "once that is free", b.next(0, 5), true, errcode.None)
	a.expect(t, "growing beyond it", a.next(5, 1), false, errcode.FetchSessionIDNotFound)
	b.closeIfIdle(time.Time{}.Add(sessionIdle - 1))
	a.expect(t, "while the other is in use", a.next(0, 10), false, errcode.None)
	b.closeIfIdle(time.Time{}.Add(sessionIdle))
	a.expect(t, "once it is idle", a.next(0, 10), true, errcode.None)
	a.expect(t, "replacing its own", new(session).next(10, 10), true, errcode.None)
}

func TestSessionCannotOutgrowItsLimit(t *testing.T) {
	s := session{limit: limitFor(2 * maxSessionPartitions)}
	s.expect(t, "too large", s.next(0, maxSessionPartitions+1), false, errcode.None)
	s.expect(t, "the largest", s.next(0, maxSessionPartitions), true, errcode.None)
	s.expect(t, "one more", s.next(-1, 1), false, errcode.FetchSessionIDNotFound)
}

func TestSessionEpochWrapsToOne(t *testing.T) {
	s := session{limit: limitFor(1)}
	s.expect(t, "opening", s.next(0, 1), true, errcode.None)
	s.epoch = math.MaxInt32
	s.expect(t, "the last epoch", s.next(0, 0), true, errcode.None)
	if s.epoch != 1 {
		t.Errorf("the next epoch is %d", s.epoch)
	}
}

func TestSessionKeepsThePartitionsFields(t *testing.T) {
	s := session{limit: limitFor(1)}
	want := kmsg.FetchRequestTopicPartition{Partition: 1, FetchOffset: 2, PartitionMaxBytes: 3, CurrentLeaderEpoch: 4, LastFetchedEpoch: 5}
	s.expect(t, "opening", s.next(1, 1), true, errcode.None)
	r := s.next(1, 1)
	r.Topics[0].Partitions[0] = want
	s.expect(t, "changing", r, true, errcode.None)
	topics, _, _ := s.begin(s.next(0, 0), time.Time{})
	if !reflect.DeepEqual(topics, r.Topics) {
		t.Errorf("restored %+v", topics)
	}
}

func TestSessionRepeatsErrorsAndDivergence(t *testing.T) {
	failed, diverged := kmsg.NewFetchResponseTopicPartition(), kmsg.NewFetchResponseTopicPartition()
	failed.ErrorCode = errcode.NotLeaderOrFollower
	diverged.DivergingEpoch.EndOffset = 0
	idle := kmsg.NewFetchResponseTopicPartition()
	for _, bad := range []*kmsg.FetchResponseTopicPartition{&failed, &diverged} {
		p := sessionPart{reported: unreported()}
		got := [...]bool{p.report(&idle), p.report(&idle), p.report(bad), p.report(bad), p.report(&idle), p.report(&idle)}
		if got != [...]bool{true, false, true, true, true, false} {
			t.Errorf("%+v: reported %v", bad, got)
		}
	}
}
