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
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

const (
	maxProduceEntries = 16_384 // topics and partitions in one request
	entryBytes        = 512    // memory for each, apart from its records
	maxChains         = 16_384 // per connection
	// lookupTimeout limits a question to a shard while the connection's later requests wait.
	lookupTimeout = 5 * time.Second
	// maxInvalidRecords bounds the records that one response names as invalid.
	maxInvalidRecords = 1000
)

// producer is the produce state of a connection.
type producer struct {
	// Owned by the reader.
	lane   *caller
	chains map[chainKey]*chain
	// incomplete is set once a batch is missing from the chains, although its producer may retry it.
	incomplete bool
	// stalled is set when a batch fails. The reader then lets the pipeline empty, because batches that
	// follow a missing one would all be refused and resent.
	stalled atomic.Bool
	relay   relay
}

// publish is one partition's batch on its way to the shard.
type publish struct {
	topic   topic
	shard   uint32
	records records.Produced // kept for a resend, because its transcoding can be much larger
	chain   *chain           // nil if the batch is unreadable or unauthorized
	link    link
	stamp   int64 // the broker's time at the first attempt, in Unix milliseconds
	lane    *caller
	call    call           // the latest attempt, until its response has been received
	stored  wire.Published // the response to the latest attempt, unless it failed
	failure *code.Error    // why the latest attempt failed
	// uncertain is set if the batch may be stored, and a retry by its producer would store it again.
	uncertain bool
	refusal   *errcode.Error // set if the batch has failed and is not sent again
	invalid   []kmsg.ProduceResponseTopicPartitionErrorRecord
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
		c.producer.relay.turn = make(chan struct{}, 1)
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
	invalid := 0
	for _, asked := range r.Topics {
		t, lookup := c.topic(asked.Topic, token.Publish, token.Write)
		for _, part := range asked.Partitions {
			p := publish{topic: t, shard: uint32(part.Partition), lane: c.producer.lane, refusal: checkProduce(r)}
			if p.refusal == nil {
				p.refusal = c.submit(ctx, &p, asked.Topic, lookup, part.Records)
			}
			if p.chain == nil {
				c.producer.incomplete = true
			}
			invalid += len(p.invalid)
			if invalid > maxInvalidRecords {
				p.invalid = nil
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
	if r.Version >= 3 {
		in.Text() // the transactional id; a batch's producer id names its transaction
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
		return errcode.New(errcode.UnsupportedVersion, "message formats 0 and 1 are not supported: upgrade the client, or raise its protocol version")
	case r.Acks < -1 || r.Acks > 1:
		return errcode.New(errcode.InvalidRequiredAcks, "acks must be 0, 1 or all")
	}
	return nil
}

// submit numbers a batch and sends it to its shard. lookup is the error of finding p.topic.
func (c *conn) submit(ctx context.Context, p *publish, name string, lookup *errcode.Error, data []byte) (refusal *errcode.Error) {
	// A batch that its producer will retry must join its chain even if it is refused below. Its
	// successors then inherit its error; see [chain.judge].
	if lookup != nil && !lookup.Retriable() {
		return lookup
	}
	p.records, refusal = records.Check(data)
	if refusal != nil {
		return refusal
	}
	ch := c.producer.chainOf(name, p.shard, p.records)
	p.chain = ch
	p.link = link{base: p.records.BaseSequence(), resends: ch.resends.Load()}
	p.link.soleRoute = !c.producer.incomplete && c.srv.catalog.brokerCount() <= 1
	if refusal := c.checkLeader(p.topic, lookup, int32(p.shard)); refusal != nil {
		return refusal
	}
	if p.records.Transactional() && c.number == 0 { // the batch would be stored at once
		return errcode.New(errcode.InvalidTxnState, "this broker cannot store transactions")
	}
	if refusal := p.checkSize(); refusal != nil {
		return refusal
	}
	generation := p.topic.routes[p.shard].Generation
	if ch.idempotent && (ch.log != p.topic.ID || ch.generation != generation) {
		// Kafka's sequences wrap, and the shard's do not. The producer may have written through another
		// connection or leader, so only the shard knows how often they have wrapped.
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
	if refusal := c.sendBatch(ctx, p); refusal != nil {
		return refusal // the next batch must not name one that was never sent
	}
	ch.last = p.link.sequence
	return nil
}

func (s *producer) chainOf(name string, shard uint32, b records.Produced) *chain {
	key := chainKey{topic: name, shard: shard, transactional: b.Transactional()}
	if b.ProducerID() >= 0 {
		key.producer = producerOf(b.ProducerID(), b.ProducerEpoch())
	}
	ch := s.chains[key]
	if ch == nil {
		if len(s.chains) >= maxChains {
			clear(s.chains) // the shards have all that correctness needs
			s.incomplete = true
		}
		ch = &chain{producer: key.producer, idempotent: key.producer != 0}
		if !ch.idempotent {
			ch.producer = max(rand.Uint64(), 1) // zero would turn the shard's deduplication off
		}
		if key.transactional { // a slot outlives its epochs
			ch.producer = slotProducer(b.ProducerID())
		}
		s.chains[key] = ch
	}
	return ch
}

// sendBatch transcodes a batch and starts p.call.
func (c *conn) sendBatch(ctx context.Context, p *publish) *errcode.Error {
	working := p.records.WorkingMemory()
	if err := c.srv.transcodeBytes.Acquire(ctx, working); err != nil { // also if ctx has ended already
		return errcode.New(errcode.RequestTimedOut, "the batch could not be submitted in time")
	}
	buf := getBuffer(len(p.records))
	defer putBuffer(buf)
	to := records.Target{Producer: p.chain.producer, Sequence: p.link.sequence, Now: time.Now().UnixMilli() * 1000, Invalid: p.blame}
	if p.topic.compacted() {
		to.CheckKey = func(key []byte) *errcode.Error { return c.checkKey(p.topic, p.shard, key) }
	}
	p.applyTimestampRules(&to)
	b, refusal := c.srv.transcoder.Transcode(*buf, p.records, to)
	kept := min(int64(len(b)), working) // the write may wait for a quota
	c.srv.transcodeBytes.Release(working - kept)
	defer c.srv.transcodeBytes.Release(kept)
	if refusal != nil {
		return refusal
	}
	*buf = b
	if refusal := c.placeKeys(ctx, p.topic, p.shard, b); refusal != nil {
		return refusal
	}
	deadline, _ := ctx.Deadline()
	request := &wire.Publish{
		Log: p.topic.ID, Shard: p.shard, Previous: p.link.follows(), Batch: b,
		TimeoutMs: uint32(max(time.Until(deadline).Milliseconds(), 1)), // zero would mean the default
	}
	if p.chain.idempotent {
		request.Family = uint64(p.records.ProducerID()) + 1 // 0 is a valid id
		request.Epoch = uint16(max(p.records.ProducerEpoch(), 0))
	}
	if p.records.Transactional() {
		request.Connection = c.number
	}
	p.call = p.lane.start(ctx, request)
	return nil
}

// blame names a record in the response. The Java client then tells it from the rest of its batch.
func (p *publish) blame(index int32, why *errcode.Error) {
	p.invalid = append(p.invalid, kmsg.ProduceResponseTopicPartitionErrorRecord{RelativeOffset: index, ErrorMessage: &why.Message})
}

// closeProducers lets the shards forget the producers that the connection made up. Idempotent
// producers stay, because they retry on other connections.
func (c *conn) closeProducers(ctx context.Context) {
	c.producer.relay.close()
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for key, ch := range c.producer.chains {
		if !ch.idempotent && ch.last > 0 && ctx.Err() == nil {
			request := &wire.ProducerClose{Log: ch.log, Shard: key.shard, Producer: ch.producer}
			_ = c.native.control.call(ctx, request, &wire.Done{}) // otherwise it expires
		}
	}
}
