// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/topicconfig"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
	"margay.dev/wire/wait"
)

// fetching is a fetch in progress.
type fetching struct {
	*Fetcher
	parts         []*fetchPart
	size          int   // bytes of records collected, before compression
	responseLimit int   // the most bytes of records to collect; only a first batch may exceed it
	requested     int32 // the client's limit for the whole response, in bytes
	readAhead     int   // bytes that each partition's subscription may queue
	version       int16 // version of the request
	byID          bool  // the request gives topic ids instead of names
	backlog       bool  // a partition has records at or after the requested offset
	full          bool  // the response can take no more records
	failed        bool  // a partition has an error or has diverged, which is reported without delay
}

// fetchPart is one partition of a fetch.
type fetchPart struct {
	topic          catalog.Topic
	name           catalog.PartitionName
	asked          *kmsg.FetchRequestTopicPartition
	ref            control.ShardRef
	offset         uint64 // the requested position
	next           uint64 // the consumer's position after this response
	partitionLimit int    // the client's limit for the partition, in bytes
	out            *kmsg.FetchResponseTopicPartition
	reader         *partitionReader // nil once the partition has nothing more to add
	records        batches
	reopened       bool   // this fetch has already replaced a reader that ended
	crowdedOut     bool   // the response's limit refused a batch that the partition's own limit allowed
	lastServed     uint64 // its stamp in the [servingOrder]
}

func (p *fetchPart) size() int { return p.records.plainSize() }

// Fetch waits for the minimum of bytes, an error or the deadline.
func (fr *Fetcher) Fetch(ctx context.Context, r *kmsg.FetchRequest) kmsg.Response {
	out := kmsg.NewPtrFetchResponse()
	topics, inSession, refusal := fr.session.begin(r, time.Now())
	if refusal != errcode.None || (r.SessionID != 0 && len(topics) == 0) {
		// A request that only ends a session does not wait, because the client's Close waits for it.
		out.ErrorCode = refusal
		return out
	}
	r.Topics = topics
	fr.fetch(ctx, r, out)
	if inSession {
		fr.session.finish(out)
	}
	return out
}

// firstWithTopicIDs is the version of Fetch from which topics have ids instead of names.
const firstWithTopicIDs = 13

func usesTopicIDs(r *kmsg.FetchRequest) bool { return r.Version >= firstWithTopicIDs }

// fetch fills out with a result for each partition of r.
func (fr *Fetcher) fetch(ctx context.Context, r *kmsg.FetchRequest, out *kmsg.FetchResponse) {
	ctx, cancel := context.WithTimeout(ctx, protocol.RequestTimeout+protocol.LookupTimeout)
	defer cancel()
	f := fr.startFetch(ctx, r, out)
	patience := min(time.Duration(r.MaxWaitMillis)*time.Millisecond, protocol.RequestTimeout)
	enough := int(r.MinBytes)
	if f.backlog {
		// Kafka would return stored records even to a fetch that does not wait. Here they may still be
		// in flight from the subscription.
		patience = max(patience, backlogWait)
		enough = max(enough, 1)
	}
	deadline := time.NewTimer(patience)
	defer deadline.Stop()
	for waiting := true; waiting; {
		for _, p := range f.parts {
			f.collect(ctx, p)
		}
		if f.full || f.failed || f.size >= enough {
			break
		}
		select {
		case <-fr.wake:
		case <-deadline.C:
			waiting = false
		case <-ctx.Done():
			waiting = false
		}
	}
	for _, p := range f.parts {
		if p.size() > 0 {
			p.out.RecordBatches = p.records.Slice()
		}
		if p.reader != nil {
			p.reader.used = time.Now()
		}
		if p.out.ErrorCode == errcode.None && p.next > p.offset {
			fr.positions.served(p.name, span{p.topic.ID, p.offset, p.next})
		}
	}
	fr.order.advance(f.parts)
	fr.last = f
}

// startFetch lays out the response and finds a reader for each partition.
func (fr *Fetcher) startFetch(ctx context.Context, r *kmsg.FetchRequest, out *kmsg.FetchResponse) *fetching {
	f := &fetching{Fetcher: fr, version: r.Version, byID: usesTopicIDs(r), requested: r.MaxBytes, responseLimit: min(int(r.MaxBytes), maxFetchBytes)}
	if fr.FetchBytes.Exhausted() {
		f.responseLimit = min(f.responseLimit, scarceFetchBytes)
	}
	fr.fetches++
	if fr.readers == nil {
		fr.readers = map[control.ShardRef]*partitionReader{}
	}
	count := 1 // a request may list no partition
	for _, asked := range r.Topics {
		count += len(asked.Partitions)
	}
	f.readAhead = min(maxFetchBytes/count, maxReadAhead)
	for _, asked := range r.Topics {
		t, lookup := f.findTopic(&asked)
		name := cmp.Or(t.TopicName, asked.Topic)
		results := make([]kmsg.FetchResponseTopicPartition, len(asked.Partitions))
		out.Topics = append(out.Topics, kmsg.FetchResponseTopic{Topic: asked.Topic, TopicID: asked.TopicID, Partitions: results})
		for i := range asked.Partitions {
			part := &asked.Partitions[i]
			p := &fetchPart{
				topic: t, name: catalog.PartitionName{Topic: name, Partition: part.Partition}, asked: part,
				offset: uint64(part.FetchOffset), partitionLimit: int(part.PartitionMaxBytes), out: &results[i],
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
		}
	}
	// New readers also open in this order, because the first to open is the first to have records.
	fr.order.sort(f.parts)
	for _, p := range f.parts {
		f.attach(ctx, p)
	}
	return f
}

func (f *fetching) findTopic(asked *kmsg.FetchRequestTopic) (catalog.Topic, *errcode.Error) {
	if f.byID {
		return f.user.TopicByID(asked.TopicID, token.Subscribe)
	}
	return f.user.Topic(asked.Topic, token.Subscribe)
}

// check returns the error code for a partition that this broker must not read.
//
// Another broker cannot know that a consumer's position is from a deleted log, and would serve it. Such
// a position is therefore refused first, before any code that sends the consumer to another leader.
func (f *fetching) check(p *fetchPart, lookup *errcode.Error) int16 {
	var current batch.LogID
	if lookup == nil {
		current = p.topic.ID
	}
	// A denied or stale lookup is no evidence that the log is gone.
	certain := lookup == nil || lookup.Code == errcode.UnknownTopicOrPartition
	if certain {
		stale := f.positions.dropStale(p.name, current, p.offset)
		if stale {
			return errcode.OffsetOutOfRange
		}
	}
	if refusal := f.Catalog.CheckLeader(p.topic, lookup, p.name.Partition); refusal != nil {
		return refusal.Code
	}
	return compareEpochs(p.asked.CurrentLeaderEpoch, f.Catalog.LeaderEpoch(p.topic, p.name.Partition))
}

func (f *fetching) fail(p *fetchPart, refusal int16) {
	p.reader = nil
	p.out.ErrorCode = refusal
	f.failed = true
	// If the high-water mark equals the consumer's position, librdkafka 2.0 reports the end of the
	// partition instead of the error. The offsets are therefore reported as unknown.
	p.out.HighWatermark, p.out.LastStableOffset, p.out.LogStartOffset = -1, -1, -1
}

// failWith reports a failure of the broker. The cause may be that the log was deleted during the fetch.
func (f *fetching) failWith(p *fetchPart, err error) {
	_, listed := f.Catalog.Routes().Load().ByID(router.LogID(p.ref.Log))
	switch {
	case listed && !errors.Is(err, code.Deleted):
		f.fail(p, protocol.PartitionError(err).Code)
	case f.byID: // ids are never reused, so the client cannot carry its position into another log
		f.fail(p, errcode.UnknownTopicID)
	default:
		f.failDeleted(p)
	}
}

// failDeleted fails a partition that was requested by name, and whose log has been deleted.
func (f *fetching) failDeleted(p *fetchPart) {
	stale := f.positions.dropStale(p.name, batch.LogID{}, p.offset)
	if stale {
		// The consumer must drop its position, or it would skip records of a new topic of that name.
		f.fail(p, errcode.OffsetOutOfRange)
		return
	}
	f.fail(p, errcode.UnknownTopicOrPartition)
}

// diverges reports whether the consumer's last record is not in this log, and if so responds with the
// point from which they differ.
func (f *fetching) diverges(ctx context.Context, p *fetchPart) bool {
	last := p.asked.LastFetchedEpoch
	if last <= 0 {
		return false // the consumer has no epoch to compare
	}
	if r := f.readers[p.ref]; r != nil && p.offset <= r.next && r.epochs.At(p.offset-1) == last {
		return false // the usual case needs no request to the shard
	}
	end := f.epochEnd(ctx, p.topic, nil, kmsg.OffsetForLeaderEpochRequestTopicPartition{
		Partition: p.name.Partition, CurrentLeaderEpoch: p.asked.CurrentLeaderEpoch, LeaderEpoch: last,
	})
	switch {
	case end.ErrorCode != errcode.None:
		f.fail(p, end.ErrorCode)
	case end.EndOffset < 0: // the log cannot tell where the two agree
		f.fail(p, errcode.OffsetOutOfRange)
	case end.LeaderEpoch < last || end.EndOffset < int64(p.offset):
		// The log never had the consumer's epoch, or it ended before the consumer's position.
		p.out.DivergingEpoch.Epoch = end.LeaderEpoch
		p.out.DivergingEpoch.EndOffset = end.EndOffset
		f.fail(p, errcode.None)
	default:
		return false
	}
	return true
}

// attach gives p the partition's reader, or a new one if the consumer has moved.
func (f *fetching) attach(ctx context.Context, p *fetchPart) {
	r := f.readers[p.ref]
	if r != nil && r.fetch == f.fetches {
		f.fail(p, errcode.InvalidRequest) // the partition is listed twice
		return
	}
	if f.diverges(ctx, p) {
		return
	}
	limit := min(p.partitionLimit, int(f.requested))
	known := f.codecs | codec.OfClientID(f.user.ClientID)
	codecs := topicconfig.CompressionOf(p.topic.Log).Choose(known, f.version)
	if r == nil || !r.continues(p.offset, limit, codecs) {
		f.closeReader(p.ref)
		var err error
		r, err = f.openReader(ctx, p.topic, p.ref.Shard, p.offset)
		if err != nil {
			f.failWith(p, err)
			return
		}
		f.readers[p.ref] = r
		// The shard may have begun another generation since the fetch read the routes.
		if refusal := compareEpochs(p.asked.CurrentLeaderEpoch, r.epochs.Current()); refusal != errcode.None {
			f.closeReader(p.ref)
			f.fail(p, refusal)
			return
		}
		f.positions.served(p.name, span{p.topic.ID, p.offset, p.offset})
	} else if time.Since(r.checked) >= recheckEvery {
		// A deposed leader's subscription may just stay silent, but this request checks the lease.
		bounds, err := f.user.Link.Offsets(ctx, p.topic.ID, p.ref.Shard)
		if err != nil {
			f.failWith(p, err)
			return
		}
		r.earliest = bounds.Earliest
		r.checked = time.Now()
	}
	p.reader = r
	r.fetch = f.fetches
	r.used = time.Now()
	r.lastLimit = limit
	r.codecs = codecs
	r.hurried = f.outpaced
	f.backlog = f.backlog || r.mark > p.offset
	r.appendTimestamps = p.topic.AppendTimestamps
	r.sub.SetLimit(f.readAhead)
}

// collect adds the records that have arrived for one partition.
func (f *fetching) collect(ctx context.Context, p *fetchPart) {
	r := p.reader
	if r == nil {
		return
	}
	others := f.size - p.size()
	full, err := r.read(&p.records, func(size int) bool { return f.fits(p, others, size) })
	if p.size() == 0 && r.next > p.offset {
		// Only a batch moves a consumer. Without one, it would never reach the end of the partition.
		r.appendHole(&p.records, f.needsMarkers)
	}
	p.next = r.next
	f.size = others + p.size()
	f.full = f.full || full
	// A high-water mark before the consumer's position would make its lag negative.
	mark := int64(max(r.mark, r.next, f.Ends.LeastEnd(p.ref)))
	p.out.HighWatermark = mark
	p.out.LastStableOffset = mark
	p.out.LogStartOffset = int64(r.earliest)
	if err == nil {
		if r.atLoss() {
			f.meetLoss(p)
		}
		return
	}
	f.closeReader(p.ref)
	p.reader = nil
	switch {
	case p.size() > 0: // the next fetch meets the error again
		f.full = true
	case errors.Is(err, code.OutOfRange):
		f.failWith(p, err)
	case !errors.Is(err, errReopen):
		f.Report("cannot read a batch for a Kafka consumer", "log", p.topic.FullName(), "shard", p.ref.Shard, "error", err)
		f.fail(p, errcode.KafkaStorageError)
	case p.reopened: // reopening again could loop; the client refreshes its metadata instead
		f.fail(p, errcode.NotLeaderOrFollower)
	default:
		p.reopened = true
		f.attach(ctx, p)
	}
}

// fits reports whether a batch of the given size may be added to p. others is the size of the other
// partitions' records. It notes in p if the response's limit is the only obstacle.
func (f *fetching) fits(p *fetchPart, others, size int) bool {
	own := p.size()
	switch {
	case others+own == 0: // a first batch may exceed the limits, or a large one would block its consumer
		return true
	case own > 0 && own+size > p.partitionLimit: // a partition's first batch may exceed its own limit
		return false
	case others+own+size > f.responseLimit:
		p.crowdedOut = true
		return false
	}
	return true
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
		wait.Signal(f.wake) // the records after it may have arrived already
		return
	}
	if notice == errcode.CorruptMessage { // the response has no field for the range
		f.Report("a Kafka consumer reached lost records; it gets an error, and continues after them if it retries",
			"log", p.topic.FullName(), "shard", p.ref.Shard, "from", r.next, "next", r.lostUntil)
	}
	f.fail(p, notice)
}
