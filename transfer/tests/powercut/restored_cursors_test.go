// SPDX-License-Identifier: Apache-2.0

package powercut

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/wire/await"
)

// This file tests the stored positions of readers that have read records which a restore has lost.

// plainPosition returns a token without a generation.
func (p *primary) plainPosition(offset uint64) string {
	p.t.Helper()
	s, err := p.client.Subscribe(await.Within(p.t), stream, client.FromOffset(0, offset))
	must(p.t, err)
	defer s.Close()
	return s.Position()
}

// wantDurableRead is like [primary.wantRead] for a durable name. It commits what it reads.
func (p *primary) wantDurableRead(name string, start client.SubscribeOption, want ...string) {
	p.t.Helper()
	if got, _ := p.readToEnd(stream, client.Durable(name), start); !slices.Equal(got, want) {
		p.t.Errorf("%s has read %q, want %q", name, got, want)
	}
}

func TestDurableReaderInsideARestoresSkipIsTold(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p, ctx := startPrimary(t), t.Context()
		p.publish(stream, "kept")
		atStart := p.plainPosition(1)
		for _, name := range []string{"exact", "plain", "committed", "held", "start", "end"} {
			must(t, p.client.CommitCursor(ctx, stream, name, p.plainPosition(0)))
		}
		saved := p.saveBackup()
		p.publish(stream, "lost")
		_, exact := p.readToEnd(stream, client.FromEarliest())
		plain := p.plainPosition(2)
		p = p.replaceBy(saved)
		atEnd := p.plainPosition(p.publish(stream, "new"))

		p.wantDurableRead("exact", client.FromPosition(exact), "cut from 1", "new")
		p.wantDurableRead("plain", client.FromPosition(plain), "cut from 1", "new")
		p.wantDurableRead("start", client.FromPosition(atStart), "new")
		p.wantDurableRead("end", client.FromPosition(atEnd), "new")
		p.wantDurableRead("created", client.FromOffset(0, 2), "cut from 1", "new")
		p.wantDurableRead("created", client.FromOffset(0, 2)) // the cursor has passed the loss

		must(t, p.client.CommitCursor(ctx, stream, "committed", plain))
		p.wantDurableRead("committed", client.FromPosition(plain), "cut from 1", "new")

		held, err := p.client.Subscribe(ctx, stream, client.Durable("held"), client.ManualCommit())
		must(t, err)
		defer held.Close()
		must(t, held.CommitPosition(ctx, atStart))
		for _, token := range []string{exact, plain} {
			if err := held.CommitPosition(ctx, token); !errors.Is(err, client.ErrCut) {
				t.Errorf("a commit after a lost record returned %v", err)
			}
		}
		must(t, held.CommitPosition(ctx, atEnd))
	})
}

func (p *primary) leaderEpoch() int32 {
	request := &kmsg.MetadataRequest{Version: 7, Topics: []kmsg.MetadataRequestTopic{{Topic: new(stream)}}}
	return p.askKafka(request).(*kmsg.MetadataResponse).Topics[0].Partitions[0].LeaderEpoch
}

// A consumer without a group's membership may commit its position after the restore.
func TestKafkaCommitInsideARestoresSkipShowsTheTruncation(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p := startPrimary(t, withKafka)
		p.publish(stream, "kept")
		saved := p.saveBackup()
		p.publish(stream, "lost")
		commit := &kmsg.OffsetCommitRequest{Version: 6, Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: stream, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 2, LeaderEpoch: p.leaderEpoch()}}},
		}}
		p = p.replaceBy(saved)
		p.publish(stream, "new")
		await.Poll{Every: 100 * time.Millisecond}.True(t, "the coordinator", func() bool {
			p.askKafka(&kmsg.FindCoordinatorRequest{Version: 2, CoordinatorKey: commit.Group})
			return p.askKafka(commit).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode == 0
		})

		fetch := &kmsg.OffsetFetchRequest{Version: 5, Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: stream, Partitions: []int32{0}}}}
		committed := p.askKafka(fetch).(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0]
		validate := &kmsg.OffsetForLeaderEpochRequest{Version: 3, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
			{Topic: stream, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1, LeaderEpoch: committed.LeaderEpoch}}},
		}}
		end := p.askKafka(validate).(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0]
		if committed.Offset != 2 || end.ErrorCode != 0 || end.EndOffset != 1 {
			t.Errorf("the commit is %+v, and its epoch ends with %+v, want offset 1", committed, end)
		}
	})
}

// The first message of the queue is lost, so a listing starts inside the skip.
func TestListingOfOneJobPassesASkip(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		p, ctx := startPrimary(t), t.Context()
		p.createJobs()
		saved := p.saveBackup()
		lost := client.MessageID{Offset: p.publish(jobs, "lost")}
		p = p.replaceBy(saved)
		first := client.MessageID{Offset: p.publish(jobs, "new")}

		q := p.client.Queue(jobs)
		found, err := q.Peek(ctx, 1, client.OfGroup("g"), client.InState(client.Ready|client.Delayed|client.InFlight|client.Dead))
		if err != nil || len(found) != 1 || found[0].ID() != first {
			t.Errorf("listed %+v, %v", found, err)
		}
		if m, err := q.Group("g").Message(ctx, lost); !errors.Is(err, client.ErrNotFound) {
			t.Errorf("the lost job is %+v, %v", m, err)
		}
		_, err = q.Cancel(ctx, first)
		must(t, err)
		if m, err := q.Group("g").Message(ctx, first); m != nil || err != nil {
			t.Errorf("the settled job at the skip's end is %+v, %v", m, err)
		}
	})
}
