// SPDX-License-Identifier: Apache-2.0

// Package fetch serves the requests of consumers to a partition's leader: Fetch, ListOffsets and
// OffsetForLeaderEpoch. A connection's [Fetcher] keeps a subscription for each partition, so that
// consecutive fetches continue where the last one ended. A fetch runs these steps:
//
//  1. Add the partitions that the request leaves to its [session]. Check each partition: the grant,
//     the log that the position is from, the leader and its epoch.
//  2. Attach the partition's [partitionReader]. If there is none at the requested offset, open one,
//     with a native subscription. A goroutine of that [link.Subscription] queues frames ahead.
//  3. Collect: convert the queued frames to Kafka batches, up to the limits. The shared [Converter]
//     compresses them in a codec that the consumer has. Wait for more frames, and repeat until the
//     response has its minimum size, is full, has an error or is due.
//  4. Record in [positions] where the consumer may continue. Encode and send the response.
//  5. Prepare: convert the records of the next fetch, while the client decodes this response.
//
// Invariants:
//
//   - Only the connection's responder touches the fetcher and its readers. A subscription's
//     goroutine touches only its own queue, and signals wake.
//   - The request's offset decides what is sent. A reader is only a cache, and is replaced if the
//     consumer is elsewhere. Prepared records do not move its position until a fetch takes them.
//   - Subscriptions deliver only committed records, so no response holds others.
//   - A partition's response has records or an error, never both. An error that follows records is
//     left to the next fetch.
//   - A fetch never waits for memory. If [memory.Fetch] is exhausted, responses get smaller.
package fetch

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/memory"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/txn"
	"margay.dev/kafka/internal/user"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const (
	// maxFetchBytes limits a response, apart from its first batch. A connection holds up to as much
	// again in records that are converted for its next response, and again in queued frames. It also
	// holds one frame per partition.
	maxFetchBytes = 8 << 20
	// scarceFetchBytes replaces maxFetchBytes while the server's [memory.Fetch] is exhausted.
	scarceFetchBytes = 256 << 10
	// maxReadAhead limits the bytes that are read ahead for one partition.
	maxReadAhead = 1 << 20
	// minOutpaced is the least that must be prepared, in bytes before compression, to show that a consumer
	// is faster than the encoder. One at the end of its partitions asks again at once, but waits for records.
	minOutpaced = 256 << 10
	// readerIdle is how long a partition's reader outlives its last fetch. The broker ends a
	// subscription that is not read for 30 s, so the reader is closed before that.
	readerIdle = 15 * time.Second
	// SweepInterval is how often a connection should call [Fetcher.Sweep].
	SweepInterval = readerIdle / 2
	// A consumer of a deposed leader would get empty responses, and never look for the new leader. A
	// partition's reader therefore confirms every recheckEvery that the broker holds the shard's lease.
	recheckEvery = time.Second
	// A fetch that does not wait would miss stored records that its subscription has not delivered
	// yet. If there are any, it waits for them for up to backlogWait, even if it asked for less.
	backlogWait = 100 * time.Millisecond
)

// Service is what the fetchers of all connections share.
type Service struct {
	Catalog    *catalog.Catalog
	Ends       Ends
	Broker     Broker
	FetchBytes *memory.Fetch
	Converter  *Converter
	Sessions   SessionLimit
	Skipped    prometheus.Counter // counts the lost or unreadable offsets that consumers pass
	Report     protocol.Report

	abandoned abandonedLosses
}

// Ends finds the end offsets of partitions that may have transactions.
type Ends interface {
	// AffectEnds reports whether there may be any. Otherwise only LeastEnd may be called.
	AffectEnds() bool
	// StableEnd returns the end offset for read_committed. It waits for the commits that are being appended,
	// so that the offset is inside no transaction.
	StableEnd(ctx context.Context, shard control.ShardRef) (uint64, error)
	// UncommittedEnd also waits for the open slots that the rule includes. forSlots limits that part.
	UncommittedEnd(ctx, forSlots context.Context, shard control.ShardRef, rule txn.EndWait) (uint64, error)
	// LeastEnd returns an offset that a shard is sure to reach, or 0. It does not block.
	LeastEnd(shard control.ShardRef) uint64
}

// Broker is the part of kafka.Broker that a [Service] uses.
type Broker interface {
	FindTimestamp(ctx context.Context, shard control.ShardRef, q control.TimeQuery) (m control.TimeMatch, found bool, err error)
	LocalStart(shard control.ShardRef) (uint64, error)
}

// NewFetcher returns the fetcher of one connection, which the caller must close. hasQueued reports
// whether later requests wait for the current one, and must be safe for concurrent use.
func (s *Service) NewFetcher(u *user.User, hasQueued func() bool) *Fetcher {
	return &Fetcher{Service: s, user: u, hasQueued: hasQueued, session: session{limit: s.Sessions}, wake: make(chan struct{}, 1)}
}

// Fetcher is the fetch state of a connection. Only the connection's responder may use it.
type Fetcher struct {
	*Service
	user      *user.User
	hasQueued func() bool // see [Service.NewFetcher]
	positions positions
	session   session
	order     servingOrder
	codecs    codec.Set // codecs that the client's library always has
	// needsMarkers is set for librdkafka, which reports and commits its position after a control batch, but
	// not after an empty one. Some other libraries would deliver a control record to the application.
	needsMarkers bool
	// outpaced is set if the consumer's next request arrived during the last [Fetcher.Prepare]. The encoder
	// then limits its rate, and not the network, so a quicker codec is worth more bytes.
	outpaced bool

	wake    chan struct{} // signals that a subscription has a new frame, or has ended
	readers map[control.ShardRef]*partitionReader
	notices map[loss]int16 // for each range of lost offsets that the consumer has not passed, the last error code sent
	fetches uint64         // number of the latest fetch
	last    *fetching      // the latest fetch, from its end until Prepare; nil at other times
}

// Close closes all readers, once the connection has closed.
func (fr *Fetcher) Close() {
	fr.abandonLosses()
	fr.session.close()
	fr.closeIdle(0)
}

// Sweep closes the readers of the partitions that the consumer has left, and an idle session. Call it
// every [SweepInterval].
func (fr *Fetcher) Sweep() {
	fr.closeIdle(readerIdle)
	fr.order.forgetDeleted(fr.Catalog.Routes().Load())
	fr.session.closeIfIdle(time.Now())
}

// Learn records that the connection now uses the offsets of a log. It reports whether the earlier ones
// under that name came from another log.
func (fr *Fetcher) Learn(topicName string, log batch.LogID) (replaced bool) {
	return fr.positions.learn(topicName, log)
}

// closeIdle closes the readers that have not been used for d.
func (fr *Fetcher) closeIdle(d time.Duration) {
	for ref, r := range fr.readers {
		if time.Since(r.used) >= d {
			fr.closeReader(ref)
		}
	}
}

func (fr *Fetcher) closeReader(ref control.ShardRef) {
	if r := fr.readers[ref]; r != nil {
		r.close()
		delete(fr.readers, ref)
	}
}

// Prepare converts the records for the next fetch. Clients send one fetch at a time, so the broker
// would otherwise be idle while the client decodes the last response.
func (fr *Fetcher) Prepare() {
	last := fr.last
	if last == nil {
		return
	}
	fr.last = nil
	left := last.responseLimit
	fr.order.sort(last.parts) // the budget goes to the partitions that the next fetch serves first
	for _, p := range last.parts {
		if p.reader != nil && !last.FetchBytes.Exhausted() {
			left -= p.reader.prepare(left)
		}
	}
	fr.outpaced = last.responseLimit-left >= minOutpaced && fr.hasQueued()
}

// SetSoftware records the name of the client's library, from its ApiVersions request.
func (fr *Fetcher) SetSoftware(name string) {
	fr.codecs = codec.OfSoftware(name)
	fr.needsMarkers = codec.IsLibrdkafka(name)
}

// servingOrder makes a connection's fetches begin with the partition that was served longest ago. The
// request's order cannot decide that: only some clients rotate it, and a session has none.
//
// It is kept apart from the readers, which close between the fetches of a slow consumer.
type servingOrder struct {
	stamps map[control.ShardRef]uint64 // higher for a partition that was served later; zero if never
	latest uint64
}

// sort orders parts for a fetch. Those that were never served keep the request's order.
func (o *servingOrder) sort(parts []*fetchPart) {
	for _, p := range parts {
		p.lastServed = o.stamps[p.ref]
	}
	slices.SortStableFunc(parts, func(a, b *fetchPart) int { return cmp.Compare(a.lastServed, b.lastServed) })
}

// advance moves the partitions that a fetch has served to the end of the order.
func (o *servingOrder) advance(parts []*fetchPart) {
	if o.stamps == nil {
		o.stamps = map[control.ShardRef]uint64{}
	}
	first := true
	for _, p := range parts {
		// A partition that got only the remainder of a response keeps its position, or it would get only
		// remainders. The first always moves, because it could fill every response.
		if p.size() == 0 || (p.crowdedOut && !first) {
			continue
		}
		first = false
		o.latest++
		o.stamps[p.ref] = o.latest
	}
}

// forgetDeleted bounds the order by the number of shards that exist.
func (o *servingOrder) forgetDeleted(routes *router.Map) {
	maps.DeleteFunc(o.stamps, func(ref control.ShardRef, _ uint64) bool {
		_, listed := routes.ByID(router.LogID(ref.Log))
		return !listed
	})
}
