// SPDX-License-Identifier: Apache-2.0

package quota

import (
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// kind is one of a quota's limits. The rates come first, in the order of [brokerapi.Usage.Rates].
type kind int

const (
	bytesIn kind = iota
	recordsIn
	bytesOut
	recordsOut
	storedBytes
	connections
	kinds

	rates = storedBytes
)

var kindNames = [kinds]string{"bytes_in", "records_in", "bytes_out", "records_out", "stored_bytes", "connections"}

// scope is the state of one tenant's or log's quota on this broker.
type scope struct {
	name              string
	refusedConnection atomic.Pointer[time.Time] // time of the latest refusal of a connection, or nil

	mu       sync.Mutex
	limits   [kinds]int64
	buckets  [rates]bucket
	stored   int64             // bytes in the shards that this broker leads, as last measured
	admitted int64             // bytes of publishes admitted since that measurement
	others   []brokerapi.Usage // usage of each other broker that shares the quota
}

func (s *scope) setQuota(q control.Quota) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limits = [kinds]int64{q.BytesIn, q.RecordsIn, q.BytesOut, q.RecordsOut, q.StoredBytes, q.Connections}
	s.divide()
}

func (s *scope) setOthers(others []brokerapi.Usage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.others)+len(others) > 0 {
		s.others = others
		s.divide()
	}
}

// divide sets the buckets to this broker's share. The caller holds s.mu.
func (s *scope) divide() {
	used := make([]float64, len(s.others))
	for k := range rates {
		for i, u := range s.others {
			used[i] = u.Rates[k]
		}
		s.buckets[k].setRate(time.Now(), fairShare(float64(s.limits[k]), used))
	}
}

// sample records a measurement of the stored bytes, and returns the usage since the last one.
func (s *scope) sample(stored int64, elapsed time.Duration) brokerapi.Usage {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stored, s.admitted = stored, 0
	u := brokerapi.Usage{Scope: s.name, StoredBytes: stored}
	for k := range rates {
		u.Rates[k] = s.buckets[k].demand(time.Now(), elapsed)
	}
	return u
}

// full reports whether the cluster has reached the limit of stored bytes. The caller holds s.mu.
func (s *scope) full() bool {
	total := s.stored + s.admitted
	for _, u := range s.others {
		total += u.StoredBytes
	}
	return s.limits[storedBytes] > 0 && total >= s.limits[storedBytes]
}

// refusal returns the error for a limit that is reached. The caller holds s.mu.
func (s *scope) refusal(k kind, retryAfter time.Duration) *code.Error {
	c, unit := code.Overloaded, " per second"
	if k == storedBytes {
		c, unit = code.StorageFull, ""
	}
	if k == connections {
		c, unit = code.TooMany, ""
	}
	return code.New(c, "%s has reached its %s quota of %d%s", s.name, kindNames[k], s.limits[k], unit).
		With(code.DetailLimit, uint64(s.limits[k])).Retry(max(retryAfter, time.Millisecond))
}
