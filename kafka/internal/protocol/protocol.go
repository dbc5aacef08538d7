// SPDX-License-Identifier: Apache-2.0

// Package protocol holds the limits, errors and conversions that the handlers of all Kafka requests share.
package protocol

import (
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/kafka/internal/groupstore"
	"margay.dev/wire/control"
)

const (
	// RequestTimeout limits the work for a request, also if it asks for longer.
	RequestTimeout = 30 * time.Second
	// LookupTimeout limits a request to a shard that holds up the connection's later requests.
	LookupTimeout = 5 * time.Second
	// EndPatience is how long a request for offsets waits for transactions. A client would abandon a
	// longer wait, so it is below the clients' shortest request timeouts.
	EndPatience = 8 * time.Second
	// SequenceSpace is where Kafka's sequence numbers wrap to zero.
	SequenceSpace = 1 << 31
	// OffsetLatest stands for a partition's end offset in ListOffsets and DeleteRecords.
	OffsetLatest = -1
)

// Report logs an event that clients can cause. It may drop the event if there are many.
type Report = func(msg string, args ...any)

// TimeoutOf converts a request's timeout. Clients send zero or less if they have none.
func TimeoutOf(millis int32) time.Duration {
	if millis <= 0 {
		return RequestTimeout
	}
	return min(time.Duration(millis)*time.Millisecond, RequestTimeout)
}

// OrEmpty converts a nullable string.
func OrEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// OrNull converts a string to a nullable one.
func OrNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// Distinct removes repeats and keeps the order. A short request could otherwise ask for a large
// result many times.
func Distinct[T comparable](all []T) []T { return DistinctBy(all, func(v T) T { return v }) }

// DistinctBy is like [Distinct], and keeps the first element with each key.
func DistinctBy[T any, K comparable](all []T, key func(T) K) []T {
	seen := map[K]bool{}
	return slices.DeleteFunc(all, func(v T) bool {
		repeated := seen[key(v)]
		seen[key(v)] = true
		return repeated
	})
}

// ForEachGroup serves the groups of a request concurrently, and returns the results in order. Loading
// a group takes a flushed write, and concurrent writes share a flush.
func ForEachGroup[G, R any](groups []G, serve func(G) R) []R {
	results := make([]R, len(groups))
	var workers errgroup.Group
	workers.SetLimit(groupWorkers)
	for i, group := range groups {
		workers.Go(func() error {
			results[i] = serve(group)
			return nil
		})
	}
	_ = workers.Wait() // a result includes its failure
	return results
}

// groupWorkers is how many groups of one request are served at once.
const groupWorkers = 64

// ProtocolOf returns a group's type: its value of group.protocol, or that of share groups.
func ProtocolOf(s groupstore.Summary) string {
	if s.Share {
		return control.KafkaProtocolShare
	}
	if s.Consumer {
		return control.KafkaProtocolConsumer
	}
	return control.KafkaProtocolClassic
}

// SlotProducer returns the native id of a transactional producer, which names its batches and its slot:
// its state in a shard or group. Kafka allows the id 0, but a shard takes 0 for no producer, so
// the native id is one higher.
func SlotProducer(id int64) uint64 { return uint64(id) + 1 }
