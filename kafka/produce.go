// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/cursor"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/records"
	"margay.dev/router/hash"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const (
	maxProduceEntries = 16_384 // topics and partitions in one request
	entryBytes        = 512    // memory for each, apart from its records
	maxChains         = 16_384 // per connection
	// lookupTimeout limits a question to a shard while the connection's later requests wait.
	lookupTimeout = 5 * time.Second
)

// producer is the produce state of a connection.
type producer struct {
	// Owned by the reader.
	lane   *caller
	chains map[chainKey]*chain
	// stalled is set when a batch fails. The reader then lets the pipeline empty, because batches that
	// follow a missing one would all be refused and resent.
	stalled atomic.Bool
}

// publish is one partition's batch on its way to the shard.
type publish struct {
	topic   topic
	shard   uint32
	records records.Produced // kept for a resend, because its transcoding can be much larger
	chain   *chain           // nil if the batch is unreadable or unauthorized
	link    link
	call    call
	refusal *errcode.Error // set if the batch is not in flight
}

// produce submits a request's batches, and leaves it to the responder to await them.
func (c *conn) produce(ctx context.Context, raw *request) error {
	r := raw.Request.(*kmsg.ProduceRequest)
	entries, ok := decodeProduce(r, raw.body)
	if !ok {
		return refuse("Produce version %d is malformed, or has more than %d topics and partitions", r.Version, maxProduceEntries)
	}
	err := c.budget.reserve(ctx, &raw.charge, entries*entryBytes)
	if err == nil && c.producer.lane == nil {
		c.producer.chains = map[chainKey]*chain{}
		c.producer.lane, err = c.native.openCaller(ctx)
	}
	if err != nil {
		return err
	}
	if c.producer.stalled.Load() {
		c.drain()
		c.producer.stalled.Store(false)
	}
	if r.Acks == 0 { // the client may leave as soon as it has sent the request
		ctx = context.WithoutCancel(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, timeoutOf(r.TimeoutMillis))
	publishes := make([]publish, 0, entries)
	for _, asked := range r.Topics {
		t, lookup := c.topic(asked.Topic, token.Publish, token.Write)
		for _, part := range asked.Partitions {
			p := publish{topic: t, shard: uint32(part.Partition), refusal: checkProduce(r)}
			if p.refusal == nil {
				p.refusal = c.submit(ctx, &p, asked.Topic, lookup, part.Records)
			}
			publishes = append(publishes, p)
		}
	}
	c.enqueue(raw, func() kmsg.Response {
		defer cancel()
		return c.produced(ctx, r, publishes)
	})
	return nil
}

// decodeProduce replaces kmsg's decoder, which would allocate gigabytes for the empty topics that fit
// into a request of this size. It returns the number of topics and partitions.
func decodeProduce(r *kmsg.ProduceRequest, body []byte) (entries int, ok bool) {
	in := cursor.Cursor{Rest: body, Flexible: r.IsFlexible()}
	if r.Version >= 3 && in.Text() != nil {
		r.TransactionID = new("")
	}
	r.Acks, r.TimeoutMillis = in.Int16(), in.Int32()
	more := func(left int64) bool {
		if left > 0 {
			entries++
		}
		return left > 0 && !in.Bad && entries <= maxProduceEntries
	}
	for topics := in.Length(); more(topics); topics-- {
		name := in.Text()
		t := kmsg.ProduceRequestTopic{Topic: string(name[:min(len(name), 256)])} // longer than any valid name
		for parts := in.Length(); more(parts); parts-- {
			t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: in.Int32(), Records: in.Bytes(in.Length())})
			in.SkipTags()
		}
		in.SkipTags()
		r.Topics = append(r.Topics, t)
	}
	in.SkipTags()
	return entries, !in.Bad && entries <= maxProduceEntries
}

func checkProduce(r *kmsg.ProduceRequest) *errcode.Error {
	switch {
	case r.Version < 3:
		return errcode.New(errcode.UnsupportedVersion, "message formats 0 and 1 are not supported")
	case r.TransactionID != nil:
		return errTransactions()
	case r.Acks < -1 || r.Acks > 1:
		return errcode.New(errcode.InvalidRequiredAcks, "acks must be 0, 1 or all")
	}
	return nil
}

// submit numbers a batch and sends it to its shard. lookup is the error of finding p.topic.
func (c *conn) submit(ctx context.Context, p *publish, name string, lookup *errcode.Error, data []byte) (refusal *errcode.Error) {
	if lookup != nil && !lookup.Retriable() {
		return lookup
	}
	if p.records, refusal = records.Check(data); refusal != nil {
		return refusal
	}
	ch := c.producer.chainOf(name, p.shard, p.records)
	p.chain, p.link = ch, link{base: p.records.BaseSequence(), resends: ch.resends.Load()}
	if refusal := c.checkLeader(p.topic, lookup, int32(p.shard)); refusal != nil {
		return refusal
	}
	generation := p.topic.routes[p.shard].Generation
	if ch.idempotent && (ch.log != p.topic.ID || ch.generation != generation) {
		timed, cancel := context.WithTimeout(ctx, lookupTimeout)
		defer cancel()
		var last wire.ProducerLast
		if err := c.native.control.call(timed, &wire.ProducerState{Log: p.topic.ID, Shard: p.shard, Producer: ch.producer}, &last); err != nil {
			return partitionError(err)
		}
		ch.last = last.LastSequence
	}
	ch.log, ch.generation = p.topic.ID, generation
	p.link.previous, p.link.sequence = ch.number(p.records.BaseSequence(), p.records.Count())
	if refusal = c.sendBatch(ctx, p); refusal == nil {
		ch.last = p.link.sequence
	}
	return refusal
}

func (s *producer) chainOf(name string, shard uint32, b records.Produced) *chain {
	key := chainKey{topic: name, shard: shard}
	if b.ProducerID() >= 0 {
		key.producer = producerOf(b.ProducerID(), b.ProducerEpoch())
	}
	ch := s.chains[key]
	if ch == nil {
		if len(s.chains) >= maxChains {
			clear(s.chains) // the shards have all that correctness needs
		}
		if ch = (&chain{producer: key.producer, idempotent: key.producer != 0}); !ch.idempotent {
			ch.producer = max(rand.Uint64(), 1)
		}
		s.chains[key] = ch
	}
	return ch
}

// sendBatch transcodes a batch and starts p.call.
func (c *conn) sendBatch(ctx context.Context, p *publish) *errcode.Error {
	working := p.records.WorkingMemory()
	if ctx.Err() != nil || c.srv.transcodeBytes.Acquire(ctx, working) != nil {
		return errcode.New(errcode.RequestTimedOut, "the batch could not be submitted in time")
	}
	buf := getBuffer(len(p.records))
	defer putBuffer(buf)
	to := records.Target{Producer: p.chain.producer, Sequence: p.link.sequence, Now: time.Now().UnixMicro()}
	if p.topic.compacted() {
		to.CheckKey = p.checkKey
	}
	b, refusal := c.srv.transcoder.Transcode(*buf, p.records, to)
	kept := min(int64(len(b)), working) // the write may wait for a quota
	c.srv.transcodeBytes.Release(working - kept)
	defer c.srv.transcodeBytes.Release(kept)
	if refusal != nil {
		return refusal
	}
	*buf = b
	deadline, _ := ctx.Deadline()
	request := &wire.Publish{
		Log: p.topic.ID, Shard: p.shard, Previous: p.link.previous, Batch: b,
		TimeoutMs: uint32(max(time.Until(deadline).Milliseconds(), 1)),
	}
	if p.chain.idempotent {
		request.Family = uint64(p.records.ProducerID()) + 1 // 0 is a valid id
		request.Epoch = uint16(max(p.records.ProducerEpoch(), 0))
	}
	p.call = c.producer.lane.start(request)
	return nil
}

// checkKey keeps a cache readable by key. Only a cache with Kafka's partitioner accepts a key in any
// partition, because Kafka's clients do not agree on a hash.
func (p *publish) checkKey(key []byte) *errcode.Error {
	if key == nil {
		return errcode.New(errcode.InvalidRecord, "a record of a compacted topic needs a key")
	}
	if p.topic.Partitioner == control.PartitionerMurmur2 {
		return nil
	}
	if want := hash.Shard(key, p.topic.Shards); want != p.shard {
		return errcode.New(errcode.InvalidRecord, "the key belongs in partition %d: this cache places keys by XXH64", want)
	}
	return nil
}

// produced awaits the batches of a request in order. With acks=0 there is no response, and closing
// the connection is the only way to report a failure.
func (c *conn) produced(ctx context.Context, r *kmsg.ProduceRequest, publishes []publish) kmsg.Response {
	out := kmsg.NewPtrProduceResponse()
	out.Version = r.Version
	for _, asked := range r.Topics {
		t := kmsg.ProduceResponseTopic{Topic: asked.Topic}
		for _, part := range asked.Partitions {
			p := &publishes[0]
			publishes = publishes[1:]
			result := kmsg.NewProduceResponseTopicPartition()
			offset, refusal := c.await(ctx, p)
			if p.chain != nil {
				p.chain.finish(p.link, refusal, time.Now())
			}
			result.Partition, result.BaseOffset = part.Partition, offset
			if result.ErrorCode, result.ErrorMessage = refusal.Fields(); result.ErrorCode == errcode.UnknownProducerID {
				result.LogStartOffset = 0 // with -1, the Java client resends the batch unchanged
			}
			if refusal != nil && r.Acks == 0 {
				c.stop(refuse("produce to %.249q with acks=0: %v", asked.Topic, refusal))
			}
			t.Partitions = append(t.Partitions, result)
		}
		out.Topics = append(out.Topics, t)
	}
	if r.Acks == 0 {
		return nil
	}
	return out
}

// await returns the offset of a batch. It resends a batch that certainly was not stored if the cause
// is one that Kafka clients never see: a quota, or the listener's own numbering.
func (c *conn) await(ctx context.Context, p *publish) (int64, *errcode.Error) {
	for resent := false; p.refusal == nil; resent = true {
		var ok wire.Published
		err := p.call.wait(ctx, &ok)
		if err == nil && ok.Count != uint32(p.records.Count()) {
			return -1, errcode.New(errcode.OutOfOrderSequenceNumber, "another batch was stored with these sequence numbers")
		}
		if err == nil {
			if resent {
				p.chain.resends.Add(1)
			}
			return int64(ok.BaseOffset), nil
		}
		c.producer.stalled.Store(true)
		if err.Code == code.Overloaded && err.Class == code.ClassRefused {
			pause(ctx, min(max(err.RetryAfter, 10*time.Millisecond), time.Second))
		} else if refusal := p.chain.judge(&p.link, err, time.Now()); refusal != nil {
			return -1, refusal
		}
		p.refusal = c.sendBatch(ctx, p)
	}
	return -1, p.refusal
}

// closeProducers lets the shards forget the producers that the connection made up. Idempotent
// producers stay, because they retry on other connections.
func (c *conn) closeProducers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for key, ch := range c.producer.chains {
		if !ch.idempotent && ch.last > 0 && ctx.Err() == nil {
			request := &wire.ProducerClose{Log: ch.log, Shard: key.shard, Producer: ch.producer}
			_ = c.native.control.call(ctx, request, &wire.Done{}) // otherwise it expires
		}
	}
}
