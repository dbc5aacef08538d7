// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"margay.dev/client"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/node"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

// This file tests Kafka's clients and figures across the offsets that a restore skips.

// leastSkip is less than any first restore skips, and far beyond the offset deltas of one Kafka batch.
const leastSkip = 1_000_000_000_000

func (s *server) backUp() (backup string) {
	s.tb.Helper()
	backup = filepath.Join(s.tb.TempDir(), "backup")
	operator.Run(s.tb, s.context, 0, "backup", backup)
	return backup
}

// restoreStopped stops the node, and replaces its data with a backup.
func (s *server) restoreStopped(backup string) {
	s.tb.Helper()
	s.node.Stop()
	must(s.tb, os.RemoveAll(s.node.Dir()))
	operator.Run(s.tb, s.context, 0, "restore", backup, "--data", s.node.Dir())
}

// restoreWithSkip restores the node, and returns the offset after the skip in the first partition of t.
func (s *server) restoreWithSkip(backup string) (end int64) {
	s.tb.Helper()
	s.restoreNode(backup)
	c := s.dial()
	eventually(s.tb, "the partition has skipped", func() bool {
		listed := c.listEpoch(-1, -1)
		end = listed.Offset
		return listed.ErrorCode == 0 && end >= leastSkip
	})
	return end
}

// resettingConsumer reads t from its start. Like most clients, it moves to the end if its offset is out of range.
func (s *server) resettingConsumer(opts ...kgo.Opt) *kgo.Client {
	return s.franz(append(opts, kgo.ConsumeTopics("t"), kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))...)
}

// expectNext polls the given values. The consumer may report a truncation or the loss of its membership.
func expectNext(t *testing.T, name string, c *kgo.Client, want ...string) {
	t.Helper()
	var got []string
	for ctx := within(t); len(got) < len(want) && ctx.Err() == nil; {
		fetches := c.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) {
			if _, truncated := errors.AsType[*kgo.ErrDataLoss](err); !truncated && !errors.Is(err, kerr.UnknownMemberID) {
				t.Errorf("%s: %v", name, err)
			}
		})
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, want) {
		t.Fatalf("%s has read %q, want %q", name, got, want)
	}
}

func TestRunningClientsContinueAcrossTheSkipsOfRestores(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	idempotent := s.franz(kgo.DefaultProduceTopic("t"))
	write := func(value string) {
		t.Helper()
		must(t, idempotent.ProduceSync(within(t), kgo.StringRecord(value)).FirstErr())
	}
	consumers := map[string]*kgo.Client{
		"a consumer with leader epochs":    s.resettingConsumer(),
		"a consumer without leader epochs": s.resettingConsumer(kgo.MaxVersions(kversion.V2_0_0())),
		"a consumer with read_committed":   s.resettingConsumer(kgo.FetchIsolationLevel(kgo.ReadCommitted())),
	}
	expectAll := func(want ...string) {
		t.Helper()
		for name, c := range consumers {
			expectNext(t, name, c, want...)
		}
	}
	write("kept")
	expectAll("kept")
	expectCode(t, "commit", s.group("g").commit("t", 0, 1), nil)
	backup := s.backUp()

	// The second restore of that backup also loses the first one's skip, and the records after it.
	var end int64
	for round := range 2 {
		write("lost")
		expectAll("lost")
		end = s.restoreWithSkip(backup)
		plain, committed := fmt.Sprint("plain", round), fmt.Sprint("committed", round)
		write(plain)
		p := s.rawProducer("p")
		p.write("t", "aborted")
		p.abort()
		p.write("t", committed)
		p.commit()
		expectAll(plain, committed)
	}
	expectNext(t, "a group that has committed before the skip", s.resettingConsumer(kgo.ConsumerGroup("g")), "plain1", "committed1")

	read := s.fetch("t", 3)
	if read[1].Offset != end || read[1].LeaderEpoch <= read[0].LeaderEpoch {
		t.Errorf("the record after the skip has offset %d and epoch %d, want %d and more than %d", read[1].Offset, read[1].LeaderEpoch, end, read[0].LeaderEpoch)
	}
	c := s.dial()
	if got := c.listOffset("t", read[0].Timestamp.UnixMilli()+1); got != end {
		t.Errorf("a search by time has found offset %d, want %d", got, end)
	}
	if got := c.epochEnd(read[0].LeaderEpoch, -1); got.EndOffset != 1 {
		t.Errorf("the first epoch ends at %d, want the start of the skip", got.EndOffset)
	}
}

func TestFetchOfALostOffsetWaitsForTheSkip(t *testing.T) {
	t.Parallel()
	disk := faultfs.Wrap(vfs.OS())
	s := startNode(t, local.KafkaDev, func(c *node.Config) { c.FS = disk })
	s.createTopic("t", 1)
	s.produceNumbered("kept", 3)
	id := s.settings(control.PresetStream, "t").ID
	s.restoreStopped(s.backUp())
	// The disk fills once the shard has opened, which rewrites and flushes the end of its segment.
	var opened atomic.Bool
	isSegment := func(name string) bool { return strings.Contains(name, id) && strings.HasSuffix(name, ".seg") }
	disk.Add(
		&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Path: isSegment, Hook: func(faultfs.Call) { opened.Store(true) }},
		&faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Path: func(name string) bool { return opened.Load() && isSegment(name) }, Err: syscall.ENOSPC},
	)
	s.node.StartAgain()
	c := s.dial()
	eventually(t, "the partition is served", func() bool { return c.fetch("t", 0, 0).ErrorCode == 0 })
	if end := c.listOffset("t", -1); end != 3 {
		t.Fatalf("the partition ends at %d, although its disk is full", end)
	}
	expectCode(t, "a fetch before the skip is stored", c.fetch("t", 5, 0).ErrorCode, kerr.NotLeaderForPartition)

	disk.Clear()
	eventually(t, "the fetch passes the skip", func() bool {
		got := c.fetch("t", 5, time.Second)
		if got.ErrorCode == kerr.NotLeaderForPartition.Code {
			return false
		}
		return slices.ContainsFunc(batchHeaders(t, got), func(b kmsg.RecordBatch) bool { return b.FirstOffset >= leastSkip })
	})
}

func TestCommitBeforeADeletedSkipStaysInRange(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.produceNumbered("kept", 3)
	expectCode(t, "commit", s.group("g").commit("t", 0, 3), nil)
	end := s.restoreWithSkip(s.backUp())
	s.produceNumbered("new", 2)
	c := s.dial()
	for _, start := range []int64{end / 2, end} {
		expectCode(t, "delete records", c.deleteRecords("t", start).ErrorCode, nil)
		expectCode(t, "a fetch of a deleted record", s.dial().fetch("t", 2, 0).ErrorCode, kerr.OffsetOutOfRange)
		expectCode(t, "a fetch after the last deleted record", s.dial().fetch("t", 3, 0).ErrorCode, nil)
	}
	expectNext(t, "the group", s.resettingConsumer(kgo.ConsumerGroup("g")), "new0", "new1")
	expectCode(t, "delete records", c.deleteRecords("t", end+1).ErrorCode, nil)
	expectCode(t, "a fetch before a deleted new record", s.dial().fetch("t", 3, 0).ErrorCode, kerr.OffsetOutOfRange)
}

func TestEarliestOffsetFollowsALeadingSkip(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.produceNumbered("kept", 3)
	end := s.restoreWithSkip(s.backUp())
	c := s.dial()
	for _, policy := range []string{"delete", "compact"} {
		s.createTopic(policy, 1, "cleanup.policy", policy)
		must(t, s.franz().ProduceSync(within(t), &kgo.Record{Topic: policy, Key: []byte("k"), Value: []byte("v")}).FirstErr())
		if earliest, latest := c.listOffset(policy, -2), c.listOffset(policy, -1); earliest < leastSkip || latest != earliest+1 {
			t.Errorf("a new topic with the policy %s has one record, and the offsets %d to %d", policy, earliest, latest)
		}
		expectCode(t, "a fetch before the skip", c.fetch(policy, 0, 0).ErrorCode, nil)
	}
	for _, step := range []struct{ trim, earliest int64 }{{0, 0}, {2, 2}, {3, end}, {end / 2, end}} {
		expectCode(t, "delete records", c.deleteRecords("t", step.trim).ErrorCode, nil)
		if got := c.listOffset("t", -2); got != step.earliest {
			t.Errorf("after a trim to %d, the earliest offset is %d, want %d", step.trim, got, step.earliest)
		}
	}
}

func TestLagOmitsTheSkipOfARestore(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	must(t, s.connect().Queue("t").Group("shared").Ensure(within(t), client.GroupConfig{}))
	s.shareGroup("shared").join(1, "t")
	s.produceNumbered("kept", 3)
	expectCode(t, "commit", s.group("before").commit("t", 0, 1), nil)
	end := s.restoreWithSkip(s.backUp())
	const inside = 1000
	expectCode(t, "commit", s.group("inside").commit("t", 0, inside), nil)
	expectLags := func(after int) {
		t.Helper()
		awaitLags(t, s.control, "before", fmt.Sprint("t/0:1+", 2+after))
		awaitLags(t, s.control, "inside", fmt.Sprint("t/0:", inside, "+", after))
		awaitLags(t, s.control, "shared", fmt.Sprint("t/0:0+", 3+after))
		s.shareGroup("shared").expectOffsets(fmt.Sprint("t/0:0+", 3+after))
		s.awaitMetrics(fmt.Sprint(`margay_kafka_group_lag_records{group="before",log="default/default/t"} `, 2+after))
	}
	expectLags(0) // the skip ends the partition
	s.produceNumbered("new", 2)
	expectLags(2)
	if out := operator.Run(t, s.context, 0, "kafka-group", "reset", "inside", "earliest", "--dry-run", "--output=text"); !strings.Contains(out, "a lag of 5\n") {
		t.Errorf("the preview of a reset is:\n%s", out)
	}

	// The console's preview and the rates of the history subtract two such positions.
	for to, records := range map[int64]int64{1: 1, 3: 3, inside: 3, end: 3, end + 2: 5} {
		g, err := resetGroup(t, s.control, "inside", control.KafkaReset{To: fmt.Sprint(to), DryRun: true})
		must(t, err)
		if o := g.Offsets[0]; *o.Offset-o.SkippedOffsets != records || g.Lag != 5-records {
			t.Errorf("offset %d follows %d skipped ones and has a lag of %d, want %d records before it", to, o.SkippedOffsets, g.Lag, records)
		}
	}

	member := s.franz(kgo.ShareGroup("shared"), kgo.ConsumeTopics("t"))
	expectNext(t, "the share group", member, "kept0", "kept1", "kept2", "new0", "new1")
	member.MarkAcks(kgo.AckAccept)
	must(t, member.FlushAcks(within(t)))
	awaitLags(t, s.control, "shared", fmt.Sprint("t/0:", end+2, "+0"))
}
