// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bytes"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
)

// batchHeaders returns the batches of a fetch, without decoding their records.
func batchHeaders(tb testing.TB, p kmsg.FetchResponseTopicPartition) (all []kmsg.RecordBatch) {
	tb.Helper()
	expectCode(tb, "fetch", p.ErrorCode, nil)
	for rest := p.RecordBatches; len(rest) > 0; {
		var b kmsg.RecordBatch
		must(tb, b.ReadFrom(rest))
		all, rest = append(all, b), rest[12+b.Length:]
	}
	return all
}

func TestFetchStartsAtEachOffsetOfASkip(t *testing.T) {
	simulate(t, testFetchStartsAtEachOffsetOfASkip)
}

func testFetchStartsAtEachOffsetOfASkip(t *testing.T) {
	for _, policy := range []string{"delete", "compact"} {
		s := startNode(t, local.KafkaDev)
		s.createImported(1, "cleanup.policy", policy)
		c, keyed := s.dial(), func(_ int64, r *kmsg.Record) { r.Key = r.Value }
		offsets := []int64{3, 4, 6, 10, 11, 17}
		c.importBatch(0, 13, sparseBatch(keyed, offsets[:5]...))
		c.importAt(13, 15)
		c.importBatch(15, 21, sparseBatch(keyed, offsets[5:]...))
		for from := range int64(21) {
			got := c.fetchUntil(from, 21)
			expectImported(t, got, from, offsets)
		}
		expectCode(t, "after the end", c.fetch("t", 22, 0).ErrorCode, kerr.OffsetOutOfRange)
		c.expectFound(7, 0, 3, importedMillis+3)
		c.expectFound(7, importedMillis+7, 10, importedMillis+10)
		c.expectFound(7, -3, 17, importedMillis+17)
		c.expectFound(7, importedMillis+18, -1, -1)
		s.awaitMetrics("margay_kafka_skipped_offsets_total 0")

		const far = 1 << 33 // beyond the offset deltas of one batch
		c.importBatch(21, far+5, sparseBatch(keyed, far, far+2))
		got := s.dial().fetchUntil(5, far+5)
		expectImported(t, got, 5, append(offsets, far, far+2))
	}
}

func TestWaitingFetchPassesANewSkip(t *testing.T) {
	simulate(t, testWaitingFetchPassesANewSkip)
}

func testWaitingFetchPassesANewSkip(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createImported(1)
	importer := s.dial()
	for i, software := range []string{"kgo", "librdkafka"} {
		c, from := s.dialWith(software), int64(i*5)
		request, began := fetchRequest("t", from, 20*time.Second), time.Now()
		c.send(12, request)
		time.Sleep(100 * time.Millisecond)
		importer.importAt(from, from+5)
		got := batchHeaders(t, c.receive(request).(*kmsg.FetchResponse).Topics[0].Partitions[0])
		// librdkafka moves its position only after a control batch.
		if len(got) != 1 || got[0].FirstOffset+int64(got[0].LastOffsetDelta) != from+4 || (got[0].Attributes&(1<<5) != 0) != (software == "librdkafka") {
			t.Errorf("%s: got %+v", software, got)
		}
		if waited := time.Since(began); waited >= 20*time.Second {
			t.Errorf("%s: the fetch has waited for %v", software, waited)
		}
	}
}

func TestRunsBetweenSkipsShareABatchWithinAnEpoch(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createImported(1, "compression.type", "gzip")
	s.dial().importAt(0, 1100, markedOffsets(0, 1100)...)
	before, backup := s.dial().leaderEpoch(), filepath.Join(t.TempDir(), "backup")
	operator.Run(t, s.context, 0, "backup", backup)
	s.restoreNode(backup)
	c := s.dialWith("kgo")
	c.importAt(1100, 2200, markedOffsets(1100, 2200)...)
	after := c.leaderEpoch()
	if after <= before {
		t.Fatalf("the epoch was %d, and is %d", before, after)
	}

	batches := 0
	for from := int64(0); from < 2199; {
		for _, b := range batchHeaders(t, c.fetch("t", from, patience/2)) {
			from = b.FirstOffset + int64(b.LastOffsetDelta) + 1
			batches++
			if (b.FirstOffset < 1100 && (from > 1100 || b.PartitionLeaderEpoch != before)) || (b.FirstOffset >= 1100 && b.PartitionLeaderEpoch != after) {
				t.Errorf("the offsets %d to %d have the epoch %d", b.FirstOffset, from, b.PartitionLeaderEpoch)
			}
			if b.NumRecords > 100 && b.Attributes&7 != 1 {
				t.Errorf("the offsets %d to %d are not compressed", b.FirstOffset, from)
			}
		}
	}
	if batches >= 200 {
		t.Errorf("200 runs took %d batches", batches)
	}
	c.expectPartition(2200, markedOffsets(0, 2200)...)
	if end := c.epochEnd(before, after); end.EndOffset != 1100 {
		t.Errorf("the first epoch ends at %d, want the end of its last skip", end.EndOffset)
	}
	for _, position := range []int64{1099, 1100} {
		if got := c.fetchInEpoch(position, before, after); got.ErrorCode != 0 || got.DivergingEpoch.EndOffset >= 0 {
			t.Errorf("a consumer at %d gets error %d and diverges at %d", position, got.ErrorCode, got.DivergingEpoch.EndOffset)
		}
	}
}

func TestGroupResumesInsideASkip(t *testing.T) {
	simulate(t, testGroupResumesInsideASkip)
}

func testGroupResumesInsideASkip(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createImported(1)
	s.dial().importAt(0, 12, 1, 2, 7, 8)
	expectCode(t, "commit", s.group("g").commit("t", 0, 4), nil)
	awaitLags(t, s.control, "g", "t/0:4+2") // the records, without the skipped offsets
	consumer := s.franz(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.DisableAutoCommit())
	expectImported(t, poll(t, consumer, 2), 4, []int64{7, 8})
	s.dial().importAt(12, 20, 15)
	expectImported(t, poll(t, consumer, 1), 9, []int64{15})
}

func TestShareGroupStartsAtEachOffsetOfASkip(t *testing.T) {
	simulate(t, testShareGroupStartsAtEachOffsetOfASkip)
}

func testShareGroupStartsAtEachOffsetOfASkip(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createImported(1)
	offsets := []int64{2, 3, 6}
	s.dial().importAt(0, 9, offsets...)
	g := s.connect().Queue("t").Group("g")
	must(t, g.Ensure(within(t), client.GroupConfig{}))
	m := s.dial().rawShare("m", "t")
	for from := range int64(9) {
		must(t, g.Seek(within(t), client.PlaceOffset(0, uint64(from))))
		var want []string
		var acks []rawShareAck
		for _, offset := range offsets {
			if offset >= from {
				want = append(want, fmt.Sprint(offset, ":1"))
				acks = append(acks, rawAck(offset, offset, kgo.AckAccept))
			}
		}
		m.expect(strings.Join(want, " "), 10)
		m.expect("", 0, acks...)
		eventually(t, "the group reaches the end", func() bool {
			info, err := g.Info(within(t))
			return err == nil && info.Shards[0].Next == 9 && info.Ready+info.InFlight+info.Totals.Lost == 0
		})
	}
}

func TestDeleteRecordsTrimsInsideASkip(t *testing.T) {
	simulate(t, testDeleteRecordsTrimsInsideASkip)
}

func testDeleteRecordsTrimsInsideASkip(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createImported(1)
	c := s.dial()
	c.importAt(0, 1000) // an empty topic that starts above 0
	offsets := []int64{1001, 1005, 1006}
	for i, start := range []int64{1000, 1002, 1003, 1005, 1008, 1010} {
		if got := c.deleteRecords("t", start); got.ErrorCode != 0 || got.LowWatermark != start || c.listOffset("t", -2) != start {
			t.Fatalf("trim to %d: got %+v", start, got)
		}
		if i == 0 {
			c.importAt(1000, 1010, offsets...)
		}
		expectCode(t, "before the start", s.dial().fetch("t", start-1, 0).ErrorCode, kerr.OffsetOutOfRange)
		got := s.dial().fetchUntil(start, 1010)
		expectImported(t, got, start, offsets)
	}
	expectCode(t, "after the end", c.deleteRecords("t", 1011).ErrorCode, kerr.OffsetOutOfRange)

	s.createTopic("table", 1, pairs(importing+" cleanup.policy=compact,delete")...)
	expectCode(t, "a compacted topic", c.deleteRecords("table", 0).ErrorCode, kerr.PolicyViolation)
}

func TestCompactionKeepsImportedOffsets(t *testing.T) {
	simulate(t, testCompactionKeepsImportedOffsets)
}

func testCompactionKeepsImportedOffsets(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createImported(1, "cleanup.policy", "compact", "segment.bytes", "16384")
	c, cold := s.dial(), []int64{5, 6, 9, 20}
	c.importBatch(0, 25, sparseBatch(func(_ int64, r *kmsg.Record) { r.Key = r.Value }, cold...))
	hot := func(_ int64, r *kmsg.Record) { r.Key, r.Value = []byte("hot"), make([]byte, 4<<10) }
	end := int64(25)
	eventually(t, "compaction passes the cold keys", func() bool {
		c.importBatch(end, end+6, sparseBatch(hot, end, end+2, end+4))
		end += 6
		got := s.dial().fetchUntil(25, end)
		return got[0].Offset > 25
	})
	for from := range int64(26) {
		got := c.fetchUntil(from, end)
		if last := got[len(got)-1]; last.Offset != end-2 {
			t.Errorf("from offset %d: the last record has offset %d, want %d", from, last.Offset, end-2)
		}
		expectImported(t, slices.DeleteFunc(got, func(r *kgo.Record) bool { return string(r.Key) == "hot" }), from, cold)
	}
}

func TestFetchPassesSkipsInTheStore(t *testing.T) {
	simulate(t, testFetchPassesSkipsInTheStore)
}

func testFetchPassesSkipsInTheStore(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createImported(1, "remote.storage.enable", "true", "segment.bytes", "16384", "local.retention.bytes", "32768")
	c, padded := s.dial(), func(_ int64, r *kmsg.Record) { r.Key = bytes.Repeat([]byte("k"), 500) }
	var offsets []int64
	const end = 1000
	for from := int64(0); from < end; from += 10 {
		run := []int64{from + 3, from + 4, from + 6}
		c.importBatch(from, from+10, sparseBatch(padded, run...))
		offsets = append(offsets, run...)
	}
	eventually(t, "the files are deleted", func() bool { return s.searchLeader(-4) > end/2 })
	for from := int64(100); from < 112; from++ {
		got := c.fetchUntil(from, end)
		expectImported(t, got, from, offsets)
	}
	c.expectFound(7, importedMillis+107, 113, importedMillis+113)
}

// BenchmarkReplayWithMarkers replays b.N imported records of 128 bytes with franz-go: once without gaps, and once
// with a skip after every ten. Run it with a fixed -benchtime, such as 1000000x.
func BenchmarkReplayWithMarkers(b *testing.B) {
	for _, codec := range []string{"producer", "zstd"} {
		b.Run(codec, func(b *testing.B) {
			plain, marked := replayer(b, codec, false), replayer(b, codec, true)
			var plainRate, markedRate float64
			for range 5 {
				plainRate, markedRate = max(plainRate, plain()), max(markedRate, marked())
			}
			b.ReportMetric(plainRate, "plain/s")
			b.ReportMetric(markedRate, "marked/s")
			b.ReportMetric(markedRate/plainRate, "ratio")
		})
	}
}

// replayer imports the records of [BenchmarkReplayWithMarkers]. Its result replays them, and returns their rate.
func replayer(b *testing.B, codec string, marked bool) func() float64 {
	b.Helper()
	s := startNode(b, local.KafkaDev)
	s.createImported(1, "compression.type", codec)
	fill := func(offset int64, r *kmsg.Record) {
		r.Value = fmt.Appendf(nil, `{"order":%019d,"customer":"%016x","status":"shipped","carrier":"standard","amount_in_cents":%09d}`,
			offset, uint64(offset)*0x9e3779b97f4a7c15, offset*7919%100_000)
	}
	const size = 5500
	c, total := s.dial(), 0
	for from := int64(0); total < b.N; from += size {
		offsets := markedOffsets(from, from+size)
		if !marked {
			offsets = offsets[:0]
			for offset := range int64(size) {
				offsets = append(offsets, from+offset)
			}
		}
		c.importBatch(from, from+size, sparseBatch(fill, offsets...))
		total += len(offsets)
	}
	return func() float64 {
		consumer, err := kgo.NewClient(kgo.SeedBrokers(s.seeds...), kgo.ConsumeTopics("t"))
		must(b, err)
		defer consumer.Close()
		ctx, began := within(b), time.Now()
		for left := total; left > 0; {
			f := consumer.PollFetches(ctx)
			must(b, f.Err())
			left -= f.NumRecords()
		}
		return float64(total) / time.Since(began).Seconds()
	}
}
