// SPDX-License-Identifier: Apache-2.0

package client

import (
	"sync"
	"time"
)

// shardClocks estimates the time of a log's shards from their latest reports and the monotonic
// clock. An estimate lags by the report's transit time, so no key expires early.
type shardClocks struct {
	mu      sync.Mutex
	reports map[uint32]clockReport
}

type clockReport struct {
	micros   int64 // the shard's time
	received time.Time
}

func (c *shardClocks) set(shard uint32, micros int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reports == nil {
		c.reports = map[uint32]clockReport{}
	}
	c.reports[shard] = clockReport{micros, time.Now()}
}

// correct updates an existing estimate from the append time of a live change, so that drift does
// not accumulate.
func (c *shardClocks) correct(shard uint32, appendTime int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r, ok := c.reports[shard]; ok && appendTime > r.micros {
		c.reports[shard] = clockReport{appendTime, time.Now()}
	}
}

// local converts a shard's time to this machine's. It returns t if the broker reports no time.
func (c *shardClocks) local(shard uint32, t time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, ok := c.reports[shard]
	if !ok {
		return t
	}
	return r.received.Add(t.Sub(time.UnixMicro(r.micros)))
}
