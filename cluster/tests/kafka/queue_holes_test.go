// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// holeEnd is the offset after the deleted jobs of [server.queueWithAHole].
const holeEnd = 10

// queueWithAHole creates the queue t with the group g. It has a delayed job at offset 0, a ready one at 1, and
// then no job before holeEnd.
func (s *server) queueWithAHole() {
	s.tb.Helper()
	ctx, q := within(s.tb), s.shareGroupQueue("t")
	must(s.tb, q.Group("g").Ensure(ctx, client.GroupConfig{}))
	_, err := q.Push(ctx, client.Record{Value: []byte("delayed")}, client.Delay(time.Hour))
	must(s.tb, err)
	for offset := uint64(1); offset < holeEnd; offset++ {
		_, err := q.Push(ctx, client.Record{Value: fmt.Append(nil, "job", offset)})
		must(s.tb, err)
		if offset > 1 {
			_, err = q.Cancel(ctx, client.MessageID{Offset: offset})
			must(s.tb, err)
		}
	}
	_, err = s.node.Admin().Compact(ctx, "t")
	must(s.tb, err)
	_, err = q.Push(ctx, client.Record{Value: []byte("new")})
	must(s.tb, err)
}

func TestConsumerGetsAnErrorAtAQueuesDeletedJobs(t *testing.T) {
	simulate(t, testConsumerGetsAnErrorAtAQueuesDeletedJobs)
}

func testConsumerGetsAnErrorAtAQueuesDeletedJobs(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.queueWithAHole()
	for offset := int64(2); offset < holeEnd; offset++ {
		expectCode(t, fmt.Sprint("a fetch at ", offset), s.dial().fetch("t", offset, time.Second).ErrorCode, kerr.OffsetOutOfRange)
	}

	from := kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().At(0)}})
	strict := s.franz(from, kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	var got []string
	var err error
	for err == nil && !slices.Contains(got, "new") {
		fetches := strict.PollFetches(within(t))
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
		err = fetches.Err()
	}
	if !slices.Equal(got, []string{"delayed", "job1"}) || !errors.Is(err, kerr.OffsetOutOfRange) {
		t.Errorf("a consumer that may not reset has read %q, and then got %v", got, err)
	}
	// franz-go resets to the time of its last record.
	expectNext(t, "a consumer that resets", s.franz(from), "delayed", "job1", "new")
}

func TestResetsContinueAfterAQueuesDeletedJobs(t *testing.T) {
	simulate(t, testResetsContinueAfterAQueuesDeletedJobs)
}

func testResetsContinueAfterAQueuesDeletedJobs(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	before := time.Now()
	s.queueWithAHole()
	c := s.dial()
	for name, got := range map[string]int64{
		"the earliest offset":       c.listOffset("t", -2),
		"the offset of an old time": c.listOffset("t", 0),
		"a fetch's log start":       c.fetch("t", holeEnd, 0).LogStartOffset,
		"a deletion's log start":    c.deleteRecords("t", 0).LowWatermark,
	} {
		if got != holeEnd {
			t.Errorf("%s is %d, want %d", name, got, holeEnd)
		}
	}
	expectCode(t, "commit", s.group("readers").commit("t", 0, 5), nil)
	for _, to := range []string{"earliest", before.UTC().Format(time.RFC3339)} {
		g, err := resetGroup(t, s.control, "readers", control.KafkaReset{To: to, DryRun: true})
		must(t, err)
		if got := *g.Offsets[0].Offset; got != holeEnd {
			t.Errorf("a reset to %s moves to offset %d, want %d", to, got, holeEnd)
		}
	}
}

func TestEarliestOffsetIncludesRelocatedJobsAfterTheLastHole(t *testing.T) {
	simulate(t, testEarliestOffsetIncludesRelocatedJobsAfterTheLastHole)
}

func testEarliestOffsetIncludesRelocatedJobsAfterTheLastHole(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	ctx, q := within(t), s.shareGroupQueue("t")
	must(t, q.Group("g").Ensure(ctx, client.GroupConfig{}))
	for offset := range 7 {
		_, err := q.Push(ctx, client.Record{Value: fmt.Append(nil, "job", offset)})
		must(t, err)
	}
	_, err := q.Cancel(ctx, client.MessageID{Offset: 0}, client.MessageID{Offset: 3})
	must(t, err)
	_, err = s.node.Admin().Compact(ctx, "t")
	must(t, err)
	c := s.dial()
	if earliest, byTime := c.listOffset("t", -2), c.listOffset("t", 0); earliest != 4 || byTime != 4 {
		t.Errorf("the earliest offset is %d, and that of an old time %d; want 4", earliest, byTime)
	}
	expectNext(t, "a new consumer", s.franz(kgo.ConsumeTopics("t")), "job4", "job5", "job6")
}

func TestShareGroupAtTheEarliestOffsetKeepsAQueuesOldJobs(t *testing.T) {
	simulate(t, testShareGroupAtTheEarliestOffsetKeepsAQueuesOldJobs)
}

func testShareGroupAtTheEarliestOffsetKeepsAQueuesOldJobs(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.queueWithAHole()
	g := s.shareGroup("g")
	expectCode(t, "seek", g.seek("t", 0, s.dial().listOffset("t", -2)), nil)
	expectNext(t, "the share group", s.franz(kgo.ShareGroup("g"), kgo.ConsumeTopics("t")), "job1", "new")
}
