// SPDX-License-Identifier: Apache-2.0

// Package produce serves Produce. A request takes these steps:
//
//  1. The connection's reader calls [Decode] and [Producer.Submit]. Each batch is checked, numbered in its
//     [chain], transcoded and sent to its shard. The reader does not wait for the result, so the
//     connection's later requests are in flight too.
//  2. The connection's responder awaits the results in order. It resends a batch if the client could not
//     safely do so itself; see [Producer.prepareResend].
//
// An importer's batches take the same steps without numbering; see [imported].
package produce

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"margay.dev/kafka/importapi"
	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/cursor"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/link"
	"margay.dev/kafka/internal/memory"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/records"
	"margay.dev/kafka/internal/topicconfig"
	"margay.dev/kafka/internal/user"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const (
	// maxChains limits the chains that a connection remembers. At the limit, it forgets them all.
	maxChains = 16_384
	// maxInvalidRecords bounds the records that one response names as invalid.
	maxInvalidRecords = 1000
)

// Service is what the producers of all connections share. All fields are required.
type Service struct {
	Catalog        *catalog.Catalog
	Transcoder     *records.Transcoder
	TranscodeBytes *semaphore.Weighted // bounds the memory for transcoding
	Report         protocol.Report
	// KeepOriginal offers a batch's original to the fetches.
	KeepOriginal func(control.ShardRef, batch.Batch, records.Original)
}

// Producer is the produce state of a connection.
type Producer struct {
	*Service
	user *user.User
	// drain waits until the connection's earlier requests have their responses.
	drain func()

	// chains and incomplete are owned by the connection's reader.
	chains map[chainKey]*chain
	// missesBatches is set once the chains lack a batch that its producer may retry, because the batch
	// was refused before it joined one, or the chains were forgotten. A later batch could overtake
	// that retry, so none is then numbered with seesAllRetries.
	missesBatches bool

	// stalled is set when a batch fails. The shard would refuse every batch that follows the missing
	// one, so the reader waits for all pending responses before it submits the next request.
	stalled   atomic.Bool
	scattered scatteredTopics
	// relay is a second connection to the listener's broker. If a shard's leader changes while a batch
	// is in flight, only the new leader knows whether it is stored. The batch is then resent on the
	// relay, where the broker forwards publishes to their leader. Most producers never open it.
	relay     *link.Kept
	openRelay func(context.Context) (*link.Conn, error)
}

// NewProducer returns the producer of one connection, which the caller must close. drain must wait until
// the connection's earlier requests have their responses. openRelay must open a connection of the user,
// with its lane for writes, on which the broker forwards publishes.
func (s *Service) NewProducer(u *user.User, drain func(), openRelay func(context.Context) (*link.Conn, error)) *Producer {
	return &Producer{Service: s, user: u, drain: drain, chains: map[chainKey]*chain{}, relay: link.NewKept(), openRelay: openRelay}
}

// publish is one partition's batch on its way to the shard.
type publish struct {
	topic     catalog.Topic
	shard     uint32
	records   records.Produced // the batch in Kafka's format, kept for a resend; transcoded, it can be much larger
	chain     *chain           // nil if the batch is unreadable or unauthorized
	numbering numbering
	stamp     int64          // the broker's time at the first attempt, in Unix milliseconds
	lane      *link.Lane     // where the next attempt is sent: the user's lane for writes, or the relay's
	call      link.Call      // the latest attempt, until its response has been received
	stored    wire.Published // the response to the latest attempt, unless it failed
	failure   *code.Error    // why the latest attempt failed
	// uncertain is set if the batch may be stored and its producer is not idempotent. The producer's
	// own retry would store it again, so the listener resends it.
	uncertain bool
	// refusal is the client's error, once the batch has failed and is not sent again.
	refusal *errcode.Error
	// invalid lists the records that the response names as the cause of the refusal.
	invalid []kmsg.ProduceResponseTopicPartitionErrorRecord
	// imported is nil unless the batch is an importer's.
	imported *imported
}

// Submit sends a request's batches to their shards. entries is the count that [Decode] has returned.
// Only the connection's reader calls it. The responder must then call await, in the order of the
// requests. await returns the response, or nil with acks=0. If Submit or await returns an error, the
// connection must close.
func (pr *Producer) Submit(ctx context.Context, r *kmsg.ProduceRequest, entries int) (await func() (kmsg.Response, error), _ error) {
	if pr.user.Link.Writes == nil {
		if err := pr.user.Link.OpenWrites(ctx); err != nil {
			return nil, err
		}
	}
	if pr.stalled.Load() {
		pr.drain()
		pr.stalled.Store(false)
	}
	if r.Acks == 0 { // the client may leave as soon as it has sent the request
		ctx = context.WithoutCancel(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, protocol.TimeoutOf(r.TimeoutMillis))
	publishes := make([]publish, 0, entries)
	invalid := 0
	for _, asked := range r.Topics {
		t, lookup := pr.user.Topic(asked.Topic, token.Publish, token.Write)
		for _, part := range asked.Partitions {
			p := publish{topic: t, shard: uint32(part.Partition), lane: pr.user.Link.Writes, refusal: checkProduce(r)}
			switch {
			case p.refusal != nil:
			case part.UnknownTags.Len() > 0:
				p.refusal = pr.submitImport(ctx, &p, asked.Topic, lookup, r.Acks, part)
			default:
				p.refusal = pr.submit(ctx, &p, asked.Topic, lookup, part.Records)
			}
			if p.chain == nil {
				pr.missesBatches = true
			}
			invalid += len(p.invalid)
			if invalid > maxInvalidRecords {
				p.invalid = nil
			}
			publishes = append(publishes, p)
		}
	}
	return func() (kmsg.Response, error) {
		defer cancel()
		return pr.produced(ctx, r, publishes)
	}, nil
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
func (pr *Producer) submit(ctx context.Context, p *publish, name string, lookup *errcode.Error, data []byte) (refusal *errcode.Error) {
	// If a batch is refused retriably, the shard finds its successors out of order, and a sequence error
	// would stop their producer. Such a batch therefore joins its chain before it is refused, so that
	// they inherit its error; see [chain.judge].
	if lookup != nil && !lookup.Retriable() {
		return lookup
	}
	p.records, refusal = records.Check(data)
	if refusal != nil {
		return refusal
	}
	ch := pr.chainOf(name, p.shard, p.records)
	p.chain = ch
	p.numbering = numbering{base: p.records.BaseSequence(), resends: ch.resends.Load()}
	p.numbering.seesAllRetries = !pr.missesBatches && pr.Catalog.BrokerCount() <= 1
	if refusal := pr.Catalog.CheckLeader(p.topic, lookup, int32(p.shard)); refusal != nil {
		return refusal
	}
	if p.topic.Importing() {
		return protocol.ImportingError(name)
	}
	// A broker without transactions would make the batch visible before its commit.
	if p.records.Transactional() && pr.user.Connection == 0 {
		return errcode.New(errcode.InvalidTxnState, "this broker cannot store transactions")
	}
	if refusal := p.checkSize(); refusal != nil {
		return refusal
	}
	generation := p.topic.Routes[p.shard].Generation
	if ch.idempotent && (ch.log != p.topic.ID || ch.generation != generation) {
		// Kafka's sequences wrap, and the shard's do not. The producer may have written through another
		// connection or leader, so only the shard knows how often they have wrapped.
		timed, cancel := context.WithTimeout(ctx, protocol.LookupTimeout)
		defer cancel()
		var last wire.ProducerLast
		if err := pr.user.Link.Control.Call(timed, &wire.ProducerState{Log: p.topic.ID, Shard: p.shard, Producer: ch.producer}, &last); err != nil {
			return protocol.PartitionError(err)
		}
		ch.last = last.LastSequence
	}
	ch.log, ch.generation = p.topic.ID, generation
	p.numbering.previous, p.numbering.sequence = ch.number(p.records.BaseSequence(), p.records.Count())
	if refusal := pr.sendBatch(ctx, p); refusal != nil {
		return refusal // the next batch must not name one that was never sent
	}
	ch.last = p.numbering.sequence
	return nil
}

func (pr *Producer) chainOf(name string, shard uint32, b records.Produced) *chain {
	key := chainKey{topic: name, shard: shard, transactional: b.Transactional()}
	if b.ProducerID() >= 0 {
		key.producer = producerOf(b.ProducerID(), b.ProducerEpoch())
	}
	ch := pr.chains[key]
	if ch == nil {
		if len(pr.chains) >= maxChains {
			clear(pr.chains) // the shards have all that correctness needs
			pr.missesBatches = true
		}
		ch = &chain{producer: key.producer, idempotent: key.producer != 0}
		if !ch.idempotent {
			ch.producer = max(rand.Uint64(), 1) // zero would turn the shard's deduplication off
		}
		if key.transactional {
			// An id that includes the epoch would give each epoch its own slot, which is the shard's
			// state of a transactional producer. All epochs must share one.
			ch.producer = protocol.SlotProducer(b.ProducerID())
		}
		pr.chains[key] = ch
	}
	return ch
}

// sendBatch transcodes a batch and starts p.call.
func (pr *Producer) sendBatch(ctx context.Context, p *publish) *errcode.Error {
	working := p.records.WorkingMemory()
	if err := pr.TranscodeBytes.Acquire(ctx, working); err != nil { // also if ctx has ended already
		return errcode.New(errcode.RequestTimedOut, "the batch could not be submitted in time")
	}
	buf := memory.GetBuffer(len(p.records))
	defer memory.PutBuffer(buf)
	to := records.Target{Producer: p.chain.producer, Sequence: p.numbering.sequence, Now: time.Now().UnixMilli() * 1000, Invalid: p.blame}
	if p.topic.Compacted() {
		to.CheckKey = func(key []byte) *errcode.Error { return pr.checkKey(p.topic, p.shard, key) }
	}
	p.applyTimestampRules(&to)
	to.Compress = p.compresses()
	b, original, refusal := pr.Transcoder.Transcode(*buf, p.records, to)
	kept := min(int64(len(b)), working) // the transcoded batch stays in memory while its write waits, as for a quota
	pr.TranscodeBytes.Release(working - kept)
	defer pr.TranscodeBytes.Release(kept)
	if refusal != nil {
		return refusal
	}
	*buf = b
	if refusal := pr.placeKeys(ctx, p.topic, p.shard, b); refusal != nil {
		return refusal
	}
	pr.KeepOriginal(control.ShardRef{Log: p.topic.ID, Shard: p.shard}, b, original)
	request := &wire.Publish{Log: p.topic.ID, Shard: p.shard, Previous: p.numbering.follows(), Batch: b, TimeoutMs: timeLeft(ctx)}
	if p.chain.idempotent {
		request.Family = uint64(p.records.ProducerID()) + 1 // 0 is a valid id
		request.Epoch = uint16(max(p.records.ProducerEpoch(), 0))
	}
	if p.records.Transactional() {
		request.Connection = pr.user.Connection
	}
	p.call = p.lane.Start(ctx, request)
	return nil
}

// timeLeft returns the milliseconds until the deadline of ctx. It is never zero, which would mean the default.
func timeLeft(ctx context.Context) uint32 {
	deadline, _ := ctx.Deadline()
	return uint32(max(time.Until(deadline).Milliseconds(), 1))
}

// blame names a record in the response. The Java client then tells it from the rest of its batch.
func (p *publish) blame(index int32, why *errcode.Error) {
	p.invalid = append(p.invalid, kmsg.ProduceResponseTopicPartitionErrorRecord{RelativeOffset: index, ErrorMessage: &why.Message})
}

// Close closes the relay, and lets the shards forget the producers that the connection made up.
// Idempotent producers stay, because they retry on other connections.
func (pr *Producer) Close(ctx context.Context) {
	pr.relay.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for key, ch := range pr.chains {
		if !ch.idempotent && ch.last > 0 && ctx.Err() == nil {
			request := &wire.ProducerClose{Log: ch.log, Shard: key.shard, Producer: ch.producer}
			_ = pr.user.Link.Control.Call(ctx, request, &wire.Done{}) // otherwise it expires
		}
	}
}

// checkSize enforces the topic's max.message.bytes.
func (p *publish) checkSize() *errcode.Error {
	if most := topicconfig.ProduceRulesOf(p.topic.Log).MaxBytes; int64(len(p.records)) > most {
		return errcode.New(errcode.MessageTooLarge, "the batch has %d bytes, and the topic's max.message.bytes is %d", len(p.records), most)
	}
	return nil
}

// compresses reports whether the topic's compression.type names a codec.
func (p *publish) compresses() bool {
	return topicconfig.CompressionOf(p.topic.Log).Codec != codec.None
}

// applyTimestampRules adds the topic's rules for timestamps to the target.
func (p *publish) applyTimestampRules(to *records.Target) {
	// A resend keeps the time of the first attempt, which may be the one that is stored.
	p.stamp = cmp.Or(p.stamp, to.Now/1000)
	to.Now, to.Timestamps.Replace = p.stamp*1000, p.topic.AppendTimestamps
	if rules := topicconfig.ProduceRulesOf(p.topic.Log); min(rules.MaxBefore, rules.MaxAfter) < math.MaxInt64 {
		to.Timestamps.Limited, to.Timestamps.MaxBefore, to.Timestamps.MaxAfter = true, rules.MaxBefore, rules.MaxAfter
	}
}

// logAppendTime returns the time in the response for a stored batch, or -1 if the topic keeps its
// producers' timestamps.
func (p *publish) logAppendTime() int64 {
	switch {
	case !p.topic.AppendTimestamps:
		return -1
	case p.stored.Reached.Has(wire.ReachedDuplicate) && p.chain.idempotent && p.stored.AppendTime > 0:
		// An earlier request stored the batch. The shard knows the time of its append, which followed
		// its timestamp at once.
		return min(p.stamp, p.stored.AppendTime/1000)
	}
	return p.stamp
}

const (
	// MaxEntries limits the topics and partitions of one request.
	MaxEntries = 16_384
	// EntryBytes is the memory for each topic and partition of a request, apart from its records.
	EntryBytes = 512
)

// Decode replaces kmsg's decoder, which would allocate gigabytes for the empty topics that fit
// into a request of this size. It returns the number of topics and partitions, and false if the request
// is malformed or has too many. Of the tagged fields, it keeps only an importer's.
func Decode(r *kmsg.ProduceRequest, body []byte) (entries int, ok bool) {
	in := cursor.Cursor{Rest: body, Flexible: r.IsFlexible()}
	if r.Version >= 3 {
		in.Text() // the transactional id; a batch's producer id names its transaction
	}
	r.Acks, r.TimeoutMillis = in.Int16(), in.Int32()
	more := func(left int64) bool {
		if left > 0 {
			entries++
		}
		return left > 0 && !in.Bad && entries <= MaxEntries
	}
	for topics := in.Length(); more(topics); topics-- {
		name := in.Text()
		t := kmsg.ProduceRequestTopic{Topic: string(name[:min(len(name), 256)])} // longer than any valid name
		for parts := in.Length(); more(parts); parts-- {
			part := kmsg.ProduceRequestTopicPartition{Partition: in.Int32(), Records: in.Bytes(in.Length())}
			if tag := in.FindTag(importapi.TagKey); tag != nil {
				part.UnknownTags.Set(importapi.TagKey, tag)
			}
			t.Partitions = append(t.Partitions, part)
		}
		in.SkipTags()
		r.Topics = append(r.Topics, t)
	}
	in.SkipTags()
	return entries, !in.Bad && entries <= MaxEntries
}
