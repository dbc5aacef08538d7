// SPDX-License-Identifier: Apache-2.0

package quota

import (
	"context"
	"maps"
	"sync/atomic"
	"time"

	"margay.dev/wire/wait"
)

// Rates are averaged over between trafficSamples-1 and trafficSamples intervals.
const (
	trafficInterval = 2 * time.Second
	trafficSamples  = 6
)

// Traffic is what a log's accounts were charged on this broker, whether or not it has a quota. The
// order is bytes in, records in, bytes out and records out.
type Traffic struct {
	Totals [rates]uint64
	Rates  [rates]float64 // per second
}

// logTraffic counts the charges of one log.
type logTraffic struct {
	totals  [rates]atomic.Uint64
	earlier [trafficSamples][rates]uint64 // samples of totals, oldest first; guarded by Set.mu
	refused atomic.Pointer[refused]
}

func (t *logTraffic) add(k kind, n int) {
	if t != nil {
		t.totals[k].Add(uint64(n))
	}
}

func (t *logTraffic) load() (totals [rates]uint64) {
	for k := range totals {
		totals[k] = t.totals[k].Load()
	}
	return totals
}

func (s *Set) trafficOf(log string) *logTraffic {
	if s == nil {
		return nil
	}
	t, ok := s.traffic.Load(log)
	if !ok {
		t, _ = s.traffic.LoadOrStore(log, new(logTraffic))
	}
	return t.(*logTraffic)
}

// SampleTraffic maintains the rates of [Set.Traffic] until ctx ends. It forgets deleted logs.
func (s *Set) SampleTraffic(ctx context.Context, exists func(log string) bool) {
	for {
		if !wait.Sleep(ctx, trafficInterval) {
			return
		}
		s.mu.Lock()
		s.sampled = time.Now()
		for key := range s.traffic.Range {
			log, _ := key.(string)
			if !exists(log) {
				s.traffic.Delete(log)
				continue
			}
			t := s.trafficOf(log)
			copy(t.earlier[:], t.earlier[1:])
			t.earlier[trafficSamples-1] = t.load()
		}
		s.mu.Unlock()
	}
}

// Traffic returns the logs that have had traffic, by full name.
func (s *Set) Traffic() map[string]Traffic {
	var logs []string
	for key := range s.traffic.Range {
		log, _ := key.(string)
		logs = append(logs, log)
	}
	return s.TrafficOf(logs)
}

// TrafficOf is like [Set.Traffic], for the logs with the given full names.
func (s *Set) TrafficOf(logs []string) map[string]Traffic {
	s.mu.Lock()
	defer s.mu.Unlock()
	window := (trafficSamples-1)*trafficInterval + time.Since(s.sampled)
	all := map[string]Traffic{}
	for _, log := range logs {
		counted, ok := s.traffic.Load(log)
		if !ok {
			continue
		}
		t := counted.(*logTraffic)
		out := Traffic{Totals: t.load()}
		for k, n := range out.Totals {
			out.Rates[k] = float64(n-t.earlier[0][k]) / window.Seconds()
		}
		if out != (Traffic{}) {
			all[log] = out
		}
	}
	return all
}

// Connections returns the number of connections of each tenant that has any.
func (s *Set) Connections() map[string]int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.connected)
}
