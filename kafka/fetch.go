// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/epoch"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const (
	// maxFetchBytes limits a response, apart from its first batch. A connection prepares as much for
	// its next response, and queues as much again. It also holds one frame per partition.
	maxFetchBytes = 8 << 20
	// scarceFetchBytes replaces maxFetchBytes while the server's fetchMemory is exhausted.
	scarceFetchBytes = 256 << 10
	// maxReadAhead limits the bytes that are read ahead for one partition.
	maxReadAhead = 1 << 20
	// readerIdle is how long a partition's reader outlives its last fetch. The broker would end a
	// subscription that is not read after 30 s.
	readerIdle = 15 * time.Second
	// recheckEvery is how often a reader confirms that the broker still holds the shard's lease. A
	// consumer of a deposed leader would otherwise get empty responses, and never look for the new one.
	recheckEvery = time.Second
	// backlogWait is the least wait for records that are stored, but not yet read.
	backlogWait = 100 * time.Millisecond
)

// fetcher is the fetch state of a connection. It keeps a subscription for each partition, so that
// consecutive fetches continue where the last one ended.
type fetcher struct {
	wake    chan struct{}
	readers map[control.ShardRef]*partitionReader
	notices map[loss]int16 // the last error code sent for each loss that is not passed yet
	fetches uint64
	last    *fetching // from when its response is complete until the next one is prepared
}

// closeIdle closes the readers that have not been used for d.
func (f *fetcher) closeIdle(d time.Duration) {
	for ref, r := range f.readers {
		if time.Since(r.used) >= d {
			f.close(ref)
		}
	}
}

func (f *fetcher) close(ref control.ShardRef) {
	if r := f.readers[ref]; r != nil {
		r.close()
		delete(f.readers, ref)
	}
}

// responseSize estimates the size of the response to encode, if that is a fetch's.
func (f *fetcher) responseSize() int {
	const perPartition = 64
	if f.last == nil {
		return 0
	}
	return f.last.size + perPartition*(len(f.last.parts)+16)
}

// recycle frees the buffers of a response that has been encoded.
func (f *fetcher) recycle() {
	if f.last != nil {
		for _, p := range f.last.parts {
			p.records.release()
		}
	}
}

// prepare converts the records for the next fetch, while the client decodes the last response.
// Clients send one fetch at a time, so the two would otherwise alternate.
func (f *fetcher) prepare() {
	last := f.last
	if f.last = nil; last == nil {
		return
	}
	left := last.limit
	for _, p := range last.parts {
		if p.reader != nil && !last.srv.fetchBytes.exhausted() {
			left -= p.reader.prepare(left)
		}
	}
}

// fetching is a fetch in progress.
type fetching struct {
	*conn
	parts        []*fetchPart
	size, limit  int
	requested    int32 // the client's limit
	readAhead    int
	byID         bool // the request gives topic ids instead of names
	backlog      bool // a partition has records at or after the requested offset
	full, failed bool
}

// fetchPart is one partition of a fetch.
type fetchPart struct {
	topic    topic
	name     partitionName
	asked    *kmsg.FetchRequestTopicPartition
	ref      control.ShardRef
	offset   uint64
	next     uint64 // the consumer's position after this response
	limit    int
	out      *kmsg.FetchResponseTopicPartition
	reader   *partitionReader // nil once the partition has nothing more to add
	records  pooledBytes
	reopened bool
}

func (p *fetchPart) size() int { return p.records.size() }

// fetch waits for the minimum of bytes, an error or the deadline. It creates no fetch sessions, so
// clients list all partitions every time.
func (c *conn) fetch(ctx context.Context, r *kmsg.FetchRequest) kmsg.Response {
	out := kmsg.NewPtrFetchResponse()
	if r.SessionID != 0 && r.SessionEpoch > 0 {
		out.ErrorCode = errcode.FetchSessionIDNotFound
		return out
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout+lookupTimeout)
	defer cancel()
	f := c.startFetch(ctx, r, out)
	wait := min(time.Duration(r.MaxWaitMillis)*time.Millisecond, requestTimeout)
	if f.backlog {
		wait = max(wait, backlogWait)
	}
	enough := int(r.MinBytes)
	if f.backlog { // Kafka would have those records at once
		enough = max(enough, 1)
	}
	deadline := time.NewTimer(wait)
	defer deadline.Stop()
	for waiting := true; waiting; {
		for i := range f.parts { // each partition gets its turn to be first
			f.collect(ctx, f.parts[(uint64(i)+c.fetcher.fetches)%uint64(len(f.parts))])
		}
		if f.full || f.failed || f.size >= enough {
			break
		}
		select {
		case <-c.fetcher.wake:
		case <-deadline.C:
			waiting = false
		case <-ctx.Done():
			waiting = false
		}
	}
	for _, p := range f.parts {
		if p.size() > 0 {
			p.out.RecordBatches = *p.records.buf
		}
		if p.reader != nil {
			p.reader.used = time.Now()
		}
		if p.out.ErrorCode == errcode.None && p.next > p.offset {
			c.positions.served(p.name, span{p.topic.ID, p.offset, p.next})
		}
	}
	c.fetcher.last = f
	return out
}

// startFetch lays out the response and finds a reader for each partition.
func (c *conn) startFetch(ctx context.Context, r *kmsg.FetchRequest, out *kmsg.FetchResponse) *fetching {
	f := &fetching{conn: c, byID: r.Version >= 13, requested: r.MaxBytes, limit: min(int(r.MaxBytes), maxFetchBytes)}
	if c.srv.fetchBytes.exhausted() {
		f.limit = min(f.limit, scarceFetchBytes)
	}
	if c.fetcher.fetches++; c.fetcher.readers == nil {
		c.fetcher.readers = map[control.ShardRef]*partitionReader{}
	}
	count := 1
	for _, asked := range r.Topics {
		count += len(asked.Partitions)
	}
	f.readAhead = min(maxFetchBytes/count, maxReadAhead)
	for _, asked := range r.Topics {
		t, lookup := f.findTopic(&asked)
		name := cmp.Or(t.name, asked.Topic)
		results := make([]kmsg.FetchResponseTopicPartition, len(asked.Partitions))
		out.Topics = append(out.Topics, kmsg.FetchResponseTopic{Topic: asked.Topic, TopicID: asked.TopicID, Partitions: results})
		for i := range asked.Partitions {
			part := &asked.Partitions[i]
			p := &fetchPart{
				topic: t, name: partitionName{name, part.Partition}, asked: part,
				offset: uint64(part.FetchOffset), limit: int(part.PartitionMaxBytes), out: &results[i],
			}
			p.out.Default()
			p.out.Partition = part.Partition
			p.out.RecordBatches = []byte{} // some clients fail on null
			if refusal := f.check(p, lookup); refusal != errcode.None {
				f.fail(p, refusal)
				continue
			}
			p.ref = control.ShardRef{Log: t.ID, Shard: uint32(part.Partition)}
			f.parts = append(f.parts, p)
			f.attach(ctx, p)
		}
	}
	return f
}

func (f *fetching) findTopic(asked *kmsg.FetchRequestTopic) (topic, *errcode.Error) {
	if f.byID {
		return f.topicByID(asked.TopicID, token.Subscribe)
	}
	return f.topic(asked.Topic, token.Subscribe)
}

// check returns the error code for a partition that this broker must not read.
//
// A position in a deleted log is refused first, even if the topic is missing or led elsewhere. Any
// other code would send the consumer to the next leader, which cannot know where the position is from.
func (f *fetching) check(p *fetchPart, lookup *errcode.Error) int16 {
	var current batch.LogID
	if lookup == nil {
		current = p.topic.ID
	}
	certain := lookup == nil || lookup.Code == errcode.UnknownTopicOrPartition
	if certain && f.positions.dropStale(p.name, current, p.offset) {
		return errcode.OffsetOutOfRange
	}
	if refusal := f.checkLeader(p.topic, lookup, p.name.partition); refusal != nil {
		return refusal.Code
	}
	return compareEpochs(p.asked.CurrentLeaderEpoch, f.srv.leaderEpoch(p.topic, p.name.partition))
}

func (f *fetching) fail(p *fetchPart, refusal int16) {
	p.reader, p.out.ErrorCode, f.failed = nil, refusal, true
	// If the mark equals its position, librdkafka 2.0 reports the end of the partition instead of the error.
	p.out.HighWatermark, p.out.LastStableOffset, p.out.LogStartOffset = -1, -1, -1
}

// failWith reports a failure of the broker. The cause may be that the log was deleted during the fetch.
func (f *fetching) failWith(p *fetchPart, err error) {
	_, listed := f.srv.cfg.Broker.Routes().Load().ByID(router.LogID(p.ref.Log))
	switch {
	case listed && !errors.Is(err, code.Deleted):
		f.fail(p, partitionError(err).Code)
	case f.byID:
		f.fail(p, errcode.UnknownTopicID)
	case f.positions.dropStale(p.name, batch.LogID{}, p.offset):
		f.fail(p, errcode.OffsetOutOfRange)
	default:
		f.fail(p, errcode.UnknownTopicOrPartition)
	}
}

// diverges reports whether the consumer's last record is not in this log, and if so responds with the
// point from which they differ.
func (f *fetching) diverges(ctx context.Context, p *fetchPart) bool {
	last := p.asked.LastFetchedEpoch
	current := f.srv.leaderEpoch(p.topic, p.name.partition)
	if last <= 0 || current == epoch.None {
		return false
	}
	if r := f.fetcher.readers[p.ref]; r != nil && p.offset <= r.next && r.epochs.At(p.offset-1) == last {
		return false // the usual case needs no request to the shard
	}
	end := f.epochEnd(ctx, p.topic, nil, kmsg.OffsetForLeaderEpochRequestTopicPartition{
		Partition: p.name.partition, CurrentLeaderEpoch: p.asked.CurrentLeaderEpoch, LeaderEpoch: last,
	})
	switch {
	case end.ErrorCode != errcode.None:
		f.fail(p, end.ErrorCode)
	case end.EndOffset < 0:
		f.fail(p, errcode.OffsetOutOfRange)
	case end.LeaderEpoch < last || end.EndOffset < int64(p.offset):
		p.out.DivergingEpoch.Epoch, p.out.DivergingEpoch.EndOffset = end.LeaderEpoch, end.EndOffset
		f.fail(p, errcode.None)
	default:
		return false
	}
	return true
}

// attach gives p the partition's reader, or a new one if the consumer has moved.
func (f *fetching) attach(ctx context.Context, p *fetchPart) {
	r := f.fetcher.readers[p.ref]
	if r != nil && r.fetch == f.fetcher.fetches {
		f.fail(p, errcode.InvalidRequest) // the partition is listed twice
		return
	}
	if f.diverges(ctx, p) {
		return
	}
	limit := min(p.limit, int(f.requested))
	if r == nil || !r.continues(p.offset, limit) {
		f.fetcher.close(p.ref)
		var err error
		if r, err = f.openReader(ctx, p.topic, p.ref.Shard, p.offset); err != nil {
			f.failWith(p, err)
			return
		}
		f.fetcher.readers[p.ref] = r
		// The shard may have begun another generation since the fetch read the routes.
		if refusal := compareEpochs(p.asked.CurrentLeaderEpoch, r.epochs.Current()); refusal != errcode.None {
			f.fetcher.close(p.ref)
			f.fail(p, refusal)
			return
		}
		f.positions.served(p.name, span{p.topic.ID, p.offset, p.offset})
	} else if time.Since(r.checked) >= recheckEvery {
		bounds, err := f.offsets(ctx, p.topic, p.ref.Shard)
		if err != nil {
			f.failWith(p, err)
			return
		}
		r.earliest, r.checked = bounds.Earliest, time.Now()
		r.epochs.Scale = f.srv.scale(p.topic) // the last broker may have been upgraded
	}
	p.reader, r.fetch, r.used, r.limit = r, f.fetcher.fetches, time.Now(), limit
	f.backlog = f.backlog || r.mark > p.offset
	r.appendTimestamps = p.topic.AppendTimestamps
	r.sub.setLimit(f.readAhead)
}

// fetchError returns the code for a failed read, which restrictCodes fits to the response.
func fetchError(err error) int16 { return partitionError(err).Code }

// collect adds the records that have arrived for one partition.
func (f *fetching) collect(ctx context.Context, p *fetchPart) {
	r := p.reader
	if r == nil {
		return
	}
	others := f.size - p.size()
	// A first batch may exceed the limits, or a large one would block its consumer.
	full, err := r.read(&p.records, func(size int) bool {
		own := p.size()
		return others+own == 0 || others+own+size <= f.limit && (own == 0 || own+size <= p.limit)
	})
	if p.size() == 0 && r.next > p.offset {
		r.appendHole(&p.records)
	}
	p.next = r.next
	f.size, f.full = others+p.size(), f.full || full
	mark := int64(max(r.mark, r.next))
	p.out.HighWatermark, p.out.LastStableOffset, p.out.LogStartOffset = mark, mark, int64(r.earliest)
	if err == nil {
		if r.atLoss() {
			f.meetLoss(p)
		}
		return
	}
	f.fetcher.close(p.ref)
	p.reader = nil
	switch {
	case p.size() > 0: // the next fetch meets the error again
		f.full = true
	case !errors.Is(err, errReopen):
		f.srv.report("cannot read a batch for a Kafka consumer", "log", p.topic.FullName(), "shard", p.ref.Shard, "error", err)
		f.fail(p, errcode.KafkaStorageError)
	case p.reopened:
		f.fail(p, errcode.NotLeaderOrFollower)
	default:
		p.reopened = true
		f.attach(ctx, p)
	}
}

// meetLoss fails or passes a partition whose next offsets are lost; see lossNotice.
func (f *fetching) meetLoss(p *fetchPart) {
	r := p.reader
	if p.size() > 0 { // a response has either records or an error
		f.full = true
		return
	}
	notice := f.lossNotice(loss{p.ref, r.lostUntil})
	if notice == errcode.None {
		r.passLoss()
		signal(f.fetcher.wake) // the records after it may have arrived already
		return
	}
	if notice == errcode.CorruptMessage { // the response has no field for the range
		f.srv.report("a Kafka consumer reached lost records; it gets an error, and continues after them if it retries",
			"log", p.topic.FullName(), "shard", p.ref.Shard, "from", r.next, "next", r.lostUntil)
	}
	f.fail(p, notice)
}
