// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"bytes"
	"context"
	"encoding/binary"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/transfer/kafkaimport/records"
	"margay.dev/wire/wait"
)

const (
	maxFetch = 4 << 20 // bytes of a response
	// minShare is the least that a partition may take of a response. It is Kafka's largest batch by default.
	minShare = 1 << 20
	// maxHeld bounds the bytes that have been fetched and not released.
	maxHeld = 16 << 20
	// maxBacklogPartitions limits a fetch of a backlog, whose first few partitions may fill the response.
	maxBacklogPartitions = 256
	// tailWait is how long a fetch waits for new records. A partition that is not in it waits as long.
	tailWait = 200 * time.Millisecond
	// tailPause is the least time between two such fetches, which lets records gather into batches.
	tailPause = 20 * time.Millisecond
	// throttleLimit is how long a fetch waits for a quota to let any of its records through.
	throttleLimit = 10 * time.Minute
)

// FetchRequest asks for a partition's committed batches.
type FetchRequest struct {
	Offset int64
	// Wait makes the call last until there is a batch. Otherwise the result may have none.
	Wait bool
	// MaxBytes is a limit in addition to the usual ones, if it is above zero. A first batch may exceed it.
	MaxBytes int

	// hold charges the result to the cluster's budget; nil for no charge.
	hold func(bytes int) (release func())
	// throttledSince is when a quota first withheld the result; zero if the latest response was not throttled.
	throttledSince time.Time
}

// Fetched is the result of a fetch.
type Fetched struct {
	*records.Decoder
	First  int64 // where the first batch begins, which may be before the requested offset
	Next   int64 // the offset of the next fetch
	Stable int64 // the partition's stable end
	Bytes  int
	// Release returns the result's memory to the budget.
	Release func()
}

// Fetching is a fetch in flight.
type Fetching = Call[FetchRequest, *Fetched]

// Fetch returns a partition's next batches. The caller must bound how many results it keeps.
func (c *Cluster) Fetch(ctx context.Context, r Route, request FetchRequest) (*Fetched, error) {
	return c.AwaitFetch(ctx, c.startFetch(ctx, r, request))
}

// StartFetch begins a fetch whose result counts towards the cluster's budget, until it is released or ctx
// ends. Fetches pause while the budget is spent, so the caller must not wait for one while it keeps another.
func (c *Cluster) StartFetch(ctx context.Context, r Route, request FetchRequest) *Fetching {
	request.hold = func(bytes int) func() {
		release := c.held.Add(bytes)
		stop := context.AfterFunc(ctx, release)
		return func() {
			stop()
			release()
		}
	}
	return c.startFetch(ctx, r, request)
}

// AwaitFetch returns the result of [Cluster.StartFetch].
func (c *Cluster) AwaitFetch(ctx context.Context, f *Fetching) (*Fetched, error) {
	fetched, err := f.Wait(ctx)
	if err != nil {
		return nil, c.failed("fetch "+f.route.String(), err)
	}
	return fetched, nil
}

func (c *Cluster) startFetch(ctx context.Context, r Route, request FetchRequest) *Fetching {
	if request.Wait {
		return c.tail.start(ctx, r, request)
	}
	return c.backlog.start(ctx, r, request)
}

func (c *Cluster) sendBacklog(ctx context.Context, broker int32, calls []*Fetching) (again []*Fetching, _ error) {
	empty, received, err := c.fetch(ctx, c.client, broker, calls, 0)
	for _, call := range empty {
		switch {
		case !call.request.throttledSince.IsZero():
			again = append(again, call)
		case received > 0 && call.result.Stable > call.request.Offset: // other partitions have filled the response
			again = append(again, call)
		default:
			call.finish(call.result, nil)
		}
	}
	return again, err
}

func (c *Cluster) sendTail(ctx context.Context, broker int32, calls []*Fetching) (again []*Fetching, _ error) {
	began := time.Now()
	empty, received, err := c.fetch(ctx, c.waiting, broker, calls, tailWait)
	for _, call := range empty {
		// A leader that is cut off from its cluster reports no records and no error.
		if now, err := c.LastRoute(call.route.Partition); err == nil && now != call.route {
			call.fail(kerr.NotLeaderForPartition)
		} else {
			again = append(again, call)
		}
	}
	pause := tailPause
	if received == 0 && len(again) == len(calls) { // a broker may return at once without records
		pause = tailWait
	}
	wait.Sleep(ctx, pause-time.Since(began))
	return again, err
}

// fetchByName is a Fetch request in a version that names topics, for those that have no id.
type fetchByName struct{ *kmsg.FetchRequest }

func (fetchByName) MaxVersion() int16 { return 12 }

// fetch finishes the calls that get batches or an error. It returns the others, and the bytes of new batches.
// Each of the others has its result set, or else is throttled.
func (c *Cluster) fetch(ctx context.Context, client *kgo.Client, broker int32, calls []*Fetching, maxWait time.Duration) (empty []*Fetching, received int, _ error) {
	if err := c.held.Wait(ctx); err != nil {
		return nil, 0, err
	}
	topics, index := byTopic(calls)
	request, names := c.fetchRequest(topics, len(calls), maxWait)
	generic, err := ask(ctx, client, broker, request)
	if err != nil {
		return nil, 0, err
	}
	response := generic.(*kmsg.FetchResponse)
	size := 0
	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			size += len(p.RecordBatches)
		}
	}
	if err := c.pace(ctx, size); err != nil {
		return nil, 0, err
	}
	for _, topic := range response.Topics {
		if response.Version >= 13 {
			topic.Topic = names[topic.TopicID]
		}
		for i := range topic.Partitions {
			call := claim(index, topic.Topic, topic.Partitions[i].Partition)
			switch {
			case call == nil:
			case deliver(call, &topic.Partitions[i], size):
				received += len(topic.Partitions[i].RecordBatches)
			default:
				call.request.throttledSince = time.Time{}
				empty = append(empty, call)
			}
		}
	}
	if response.ThrottleMillis > 0 && response.ErrorCode == 0 {
		empty = append(empty, c.awaitQuota(calls, index)...)
	}
	return empty, received, kerr.ErrorForCode(response.ErrorCode)
}

// awaitQuota returns the omitted calls that are to be sent again, and fails those that have waited too long.
// Kafka omits all partitions from a throttled response. franz-go delays the connection's next request.
func (c *Cluster) awaitQuota(calls []*Fetching, omitted map[Partition]*Fetching) (again []*Fetching) {
	if c.throttled != nil {
		c.throttled(c.failed("fetch", c.errQuota))
	}
	for _, call := range calls {
		if omitted[call.route.Partition] == nil {
			continue
		}
		if call.request.throttledSince.IsZero() {
			call.request.throttledSince = time.Now()
		}
		if time.Since(call.request.throttledSince) >= throttleLimit {
			call.fail(c.errQuota)
			continue
		}
		again = append(again, call)
	}
	return again
}

func (c *Cluster) fetchRequest(topics [][]*Fetching, partitions int, maxWait time.Duration) (_ kmsg.Request, names map[[16]byte]string) {
	request := kmsg.NewPtrFetchRequest()
	request.IsolationLevel, request.MaxWaitMillis, request.MinBytes, request.MaxBytes = readCommitted, int32(maxWait.Milliseconds()), 1, maxFetch
	if c.limiter != nil {
		request.MaxBytes = int32(c.limiter.Burst())
	}
	names = map[[16]byte]string{}
	for _, calls := range topics {
		topic := kmsg.FetchRequestTopic{Topic: calls[0].route.Topic, TopicID: calls[0].route.TopicID}
		names[topic.TopicID] = topic.Topic
		for _, call := range calls {
			if call.route.TopicID != topic.TopicID { // the topic was created again between the two routes
				continue
			}
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition, p.CurrentLeaderEpoch, p.FetchOffset = call.route.Index, call.route.epoch, call.request.Offset
			p.PartitionMaxBytes = int32(max(maxFetch/partitions, minShare))
			if call.request.MaxBytes > 0 {
				p.PartitionMaxBytes = int32(call.request.MaxBytes)
			}
			topic.Partitions = append(topic.Partitions, p)
		}
		request.Topics = append(request.Topics, topic)
	}
	if _, withoutID := names[[16]byte{}]; withoutID {
		return fetchByName{request}, names
	}
	return request, names
}

// deliver finishes a call, unless the response has nothing for it. responseSize counts all partitions.
func deliver(call *Fetching, p *kmsg.FetchResponseTopicPartition, responseSize int) (finished bool) {
	if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
		call.fail(err)
		return true
	}
	whole, next := records.Whole(p.RecordBatches, call.request.Offset)
	if next == call.request.Offset {
		whole = nil
	}
	if len(whole) < responseSize/2 { // a partition that stalls must not keep the others' bytes in memory
		whole = bytes.Clone(whole)
	}
	call.result = &Fetched{
		Decoder: records.NewDecoder(whole, call.request.Offset, p.AbortedTransactions),
		First:   next, Next: next, Stable: p.LastStableOffset, Bytes: len(whole), Release: func() {},
	}
	if whole == nil {
		return false
	}
	call.result.First = min(int64(binary.BigEndian.Uint64(whole)), call.request.Offset)
	if call.request.hold != nil {
		call.result.Release = call.request.hold(len(whole))
	}
	call.finish(call.result, nil)
	return true
}

// pace waits until the rate limit allows bytes that have been received.
func (c *Cluster) pace(ctx context.Context, bytes int) error {
	for c.limiter != nil && bytes > 0 {
		part := min(bytes, c.limiter.Burst())
		if err := c.limiter.WaitN(ctx, part); err != nil {
			return err
		}
		bytes -= part
	}
	return nil
}
