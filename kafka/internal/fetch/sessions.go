// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"bytes"
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"margay.dev/kafka/internal/errcode"
)

// This file holds fetch sessions (KIP-227), which shorten requests and responses:
//
//  1. A full request lists all its partitions. With the epoch 0 it asks for a session, and the
//     response has the session's id, or 0 if there is none.
//  2. An incremental request has that id and the next epoch. It lists the partitions that are new or
//     have changed, and those to forget. The session restores the rest, so the fetch itself is the
//     same as without a session.
//  3. Its response omits the partitions that have nothing to report.
//
// After any of the errors below, clients send a full request. Kafka keeps sessions per broker. Here
// each connection has at most one, which ends with it, so no client can use or evict another's.

const (
	// maxSessionPartitions limits a session. Incremental requests could otherwise grow it far beyond
	// what one request may list.
	maxSessionPartitions = 16_384
	// sessionPartitionBytes is what a session is charged for a partition, apart from its topic's name.
	sessionPartitionBytes = 192
	// sessionIdle is how long an unused session is kept. Kafka may evict one after the same time.
	sessionIdle = 2 * time.Minute

	// openingEpoch asks for a session, and a lower epoch for none. Both end the session that they name.
	openingEpoch = 0
)

// SessionLimit bounds and counts the sessions of all connections.
type SessionLimit struct {
	Bytes *semaphore.Weighted // is never waited for: a consumer works without a session too
	Open  prometheus.Gauge
}

// session is a connection's fetch session. It is closed if its id is 0. Only the responder uses it.
type session struct {
	limit SessionLimit

	id      int32
	epoch   int32 // epoch of the next request
	byID    bool  // the requests give topic ids instead of names
	used    time.Time
	parts   []*sessionPart // in the order of their keys
	charged int64          // bytes that it holds of the limit
}

// partitionKey names a partition as a request does: with either the topic's name or its id.
type partitionKey struct {
	topic     string
	topicID   [16]byte
	partition int32
}

func (k *partitionKey) cost() int64 { return int64(sessionPartitionBytes + len(k.topic)) }

// sessionPart is a partition of a session.
type sessionPart struct {
	partitionKey
	// The fields of the latest request that listed the partition.
	offset                              int64
	maxBytes, leaderEpoch, fetchedEpoch int32
	// reported is what the client last got. Before the first response and after an error it is
	// unreported, so that the next response has the partition.
	reported offsets
}

// offsets is what a response reports of a partition's log. The last stable offset equals the mark.
type offsets struct{ mark, start int64 }

func unreported() offsets { return offsets{-1, -1} }

// isIncremental reports whether a request relies on a session. A later epoch without an id is
// served as a full request, although Kafka refuses it.
func isIncremental(r *kmsg.FetchRequest) bool {
	return r.SessionID != 0 && r.SessionEpoch > openingEpoch
}

// begin applies a request, and returns all the partitions to fetch or else an error code. It reports
// whether the session serves the request, which must then be passed to finish with its response.
func (s *session) begin(r *kmsg.FetchRequest, now time.Time) (topics []kmsg.FetchRequestTopic, serves bool, refusal int16) {
	if !isIncremental(r) {
		opens := r.SessionEpoch == openingEpoch
		if opens || r.SessionID == s.id {
			s.close()
		}
		return r.Topics, opens && s.open(r, now), errcode.None
	}
	switch {
	case r.SessionID != s.id:
		return nil, false, errcode.FetchSessionIDNotFound
	case r.SessionEpoch != s.epoch: // the client has missed a response, or the broker a request
		return nil, false, errcode.InvalidFetchSessionEpoch
	case usesTopicIDs(r) != s.byID:
		return nil, false, errcode.FetchSessionTopicIDError
	}
	if !s.update(r.Topics) {
		s.close()
		return nil, false, errcode.FetchSessionIDNotFound // as if it were evicted
	}
	s.forget(r.ForgottenTopics)
	if len(s.parts) == 0 {
		s.close()
		return nil, false, errcode.None
	}
	s.epoch = s.epoch%math.MaxInt32 + 1 // wraps to 1, because lower epochs mean a full request
	s.used = now
	return s.topics(), true, errcode.None
}

// open starts a session with the partitions of a full request, unless a limit prevents that.
func (s *session) open(r *kmsg.FetchRequest, now time.Time) bool {
	listed := 0
	for _, t := range r.Topics {
		listed += len(t.Partitions)
	}
	if listed == 0 || listed > maxSessionPartitions {
		return false
	}
	// A partition that is listed twice has two results, of which the session could track only one.
	if !s.update(r.Topics) || len(s.parts) != listed {
		s.close()
		return false
	}
	// A random id keeps a client from taking a session for the one that it had on an earlier connection.
	s.id = 1 + rand.Int32N(math.MaxInt32)
	s.epoch = openingEpoch + 1
	s.byID = usesTopicIDs(r)
	s.used = now
	s.limit.Open.Inc()
	return true
}

// close ends the session, if there is one.
func (s *session) close() {
	if s.id != 0 {
		s.limit.Open.Dec()
	}
	if s.charged > 0 {
		s.limit.Bytes.Release(s.charged)
	}
	*s = session{limit: s.limit}
}

// closeIfIdle frees the memory of a consumer that has stopped fetching.
func (s *session) closeIfIdle(now time.Time) {
	if now.Sub(s.used) >= sessionIdle {
		s.close()
	}
}

func (s *session) find(key partitionKey) (index int, found bool) {
	return slices.BinarySearchFunc(s.parts, key, func(p *sessionPart, key partitionKey) int {
		return cmp.Or(strings.Compare(p.topic, key.topic), bytes.Compare(p.topicID[:], key.topicID[:]), cmp.Compare(p.partition, key.partition))
	})
}

// update adds or changes the listed partitions. If it reports false, they exceed a limit, and the
// caller must close the session.
func (s *session) update(topics []kmsg.FetchRequestTopic) bool {
	for _, t := range topics {
		for _, asked := range t.Partitions {
			key := partitionKey{t.Topic, t.TopicID, asked.Partition}
			i, found := s.find(key)
			if !found {
				if len(s.parts) == maxSessionPartitions || !s.limit.Bytes.TryAcquire(key.cost()) {
					return false
				}
				s.charged += key.cost()
				s.parts = slices.Insert(s.parts, i, &sessionPart{partitionKey: key, reported: unreported()})
			}
			p := s.parts[i]
			p.offset = asked.FetchOffset
			p.maxBytes = asked.PartitionMaxBytes
			p.leaderEpoch = asked.CurrentLeaderEpoch
			p.fetchedEpoch = asked.LastFetchedEpoch
		}
	}
	return true
}

func (s *session) forget(topics []kmsg.FetchRequestForgottenTopic) {
	for _, t := range topics {
		for _, partition := range t.Partitions {
			key := partitionKey{t.Topic, t.TopicID, partition}
			if i, found := s.find(key); found {
				s.parts = slices.Delete(s.parts, i, i+1)
				s.charged -= key.cost()
				s.limit.Bytes.Release(key.cost())
			}
		}
	}
	if len(s.parts) < cap(s.parts)/4 { // the charge covers only a little spare capacity
		s.parts = slices.Clone(s.parts)
	}
}

// topics returns the session's partitions as a full request would list them.
func (s *session) topics() (all []kmsg.FetchRequestTopic) {
	partitions := make([]kmsg.FetchRequestTopicPartition, len(s.parts))
	first := 0 // the index of the current topic's first partition
	for i, p := range s.parts {
		partitions[i] = kmsg.FetchRequestTopicPartition{
			Partition: p.partition, FetchOffset: p.offset, PartitionMaxBytes: p.maxBytes,
			CurrentLeaderEpoch: p.leaderEpoch, LastFetchedEpoch: p.fetchedEpoch,
		}
		if i+1 == len(s.parts) || s.parts[i+1].topic != p.topic || s.parts[i+1].topicID != p.topicID {
			all = append(all, kmsg.FetchRequestTopic{Topic: p.topic, TopicID: p.topicID, Partitions: partitions[first : i+1]})
			first = i + 1
		}
	}
	return all
}

// finish adds the session's id to a complete response, and removes the partitions that have no news.
// The response to a full request keeps them all, because none has been reported yet.
func (s *session) finish(out *kmsg.FetchResponse) {
	out.SessionID = s.id
	var topics []kmsg.FetchResponseTopic
	for _, t := range out.Topics {
		results := t.Partitions
		t.Partitions = nil // a new slice, because the fetch refers to the elements of the old one
		for j := range results {
			i, _ := s.find(partitionKey{t.Topic, t.TopicID, results[j].Partition}) // begin has added it
			if s.parts[i].report(&results[j]) {
				t.Partitions = append(t.Partitions, results[j])
			}
		}
		if len(t.Partitions) > 0 {
			topics = append(topics, t)
		}
	}
	out.Topics = topics
}

// report returns whether the client must get a result, and records that it does.
func (p *sessionPart) report(result *kmsg.FetchResponseTopicPartition) bool {
	if result.ErrorCode != errcode.None || result.DivergingEpoch.EndOffset >= 0 {
		p.reported = unreported()
		return true
	}
	before := p.reported
	p.reported = offsets{result.HighWatermark, result.LogStartOffset}
	return len(result.RecordBatches) > 0 || p.reported != before
}
