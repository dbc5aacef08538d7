// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/records"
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
	backlog      bool // a partition has records at or after the requested offset
	full, failed bool
}

// fetchPart is one partition of a fetch.
type fetchPart struct {
	topic    topic
	ref      control.ShardRef
	offset   uint64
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
	deadline := time.NewTimer(wait)
	defer deadline.Stop()
	for waiting := true; waiting; {
		for i := range f.parts { // each partition gets its turn to be first
			f.collect(ctx, f.parts[(uint64(i)+c.fetcher.fetches)%uint64(len(f.parts))])
		}
		if f.full || f.failed || f.size >= max(int(r.MinBytes), 1) {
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
	}
	c.fetcher.last = f
	return out
}

// startFetch lays out the response and finds a reader for each partition.
func (c *conn) startFetch(ctx context.Context, r *kmsg.FetchRequest, out *kmsg.FetchResponse) *fetching {
	f := &fetching{conn: c, requested: r.MaxBytes, limit: min(int(r.MaxBytes), maxFetchBytes)}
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
		t, lookup := c.fetchedTopic(r.Version, &asked)
		results := make([]kmsg.FetchResponseTopicPartition, len(asked.Partitions))
		out.Topics = append(out.Topics, kmsg.FetchResponseTopic{Topic: asked.Topic, TopicID: asked.TopicID, Partitions: results})
		for i, part := range asked.Partitions {
			p := &fetchPart{topic: t, offset: uint64(part.FetchOffset), limit: int(part.PartitionMaxBytes), out: &results[i]}
			p.out.Default()
			p.out.Partition, p.out.HighWatermark = part.Partition, -1
			p.out.RecordBatches = []byte{} // some clients fail on null
			if refusal := c.checkLeader(t, lookup, part.Partition); refusal != nil {
				f.fail(p, refusal.Code)
				continue
			}
			p.ref = control.ShardRef{Log: t.ID, Shard: uint32(part.Partition)}
			f.parts = append(f.parts, p)
			f.attach(ctx, p)
		}
	}
	return f
}

// fetchedTopic finds a topic of a fetch. From version 13 on, requests give its id instead of its name.
func (c *conn) fetchedTopic(version int16, asked *kmsg.FetchRequestTopic) (topic, *errcode.Error) {
	if version >= 13 {
		return c.topicByID(asked.TopicID, token.Subscribe)
	}
	return c.topic(asked.Topic, token.Subscribe)
}

func (f *fetching) fail(p *fetchPart, code int16) {
	p.reader, p.out.ErrorCode, f.failed = nil, code, true
}

// attach gives p the partition's reader, or a new one if the consumer has moved.
func (f *fetching) attach(ctx context.Context, p *fetchPart) {
	r := f.fetcher.readers[p.ref]
	if r != nil && r.fetch == f.fetcher.fetches {
		f.fail(p, errcode.InvalidRequest) // the partition is listed twice
		return
	}
	limit := min(p.limit, int(f.requested))
	if r == nil || !r.continues(p.offset, limit) {
		f.fetcher.close(p.ref)
		var err error
		if r, err = f.openReader(ctx, p.topic, p.ref.Shard, p.offset); err != nil {
			f.fail(p, fetchError(err))
			return
		}
		f.fetcher.readers[p.ref] = r
	} else if time.Since(r.checked) >= recheckEvery {
		bounds, err := f.offsets(ctx, p.topic, p.ref.Shard)
		if err != nil {
			f.fail(p, fetchError(err))
			return
		}
		r.earliest, r.checked = bounds.Earliest, time.Now()
	}
	p.reader, r.fetch, r.used, r.limit = r, f.fetcher.fetches, time.Now(), limit
	f.backlog = f.backlog || r.mark > p.offset
	r.sub.setLimit(f.readAhead)
}

// fetchError avoids the codes that consumers do not expect in a fetch and would treat as fatal.
func fetchError(err error) int16 {
	code := partitionError(err).Code
	if code == errcode.RequestTimedOut || code == errcode.PolicyViolation {
		return errcode.NotLeaderOrFollower
	}
	return code
}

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
		buf := p.records.grow(0)
		*buf = records.AppendHole(*buf, r.next)
	}
	f.size, f.full = others+p.size(), f.full || full
	mark := int64(max(r.mark, r.next))
	p.out.HighWatermark, p.out.LastStableOffset, p.out.LogStartOffset = mark, mark, int64(r.earliest)
	if err == nil {
		return
	}
	f.fetcher.close(p.ref)
	switch p.reader = nil; {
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
