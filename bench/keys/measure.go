// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"margay.dev/bench/internal/life"
	"margay.dev/client"
	"margay.dev/cluster/load"
)

const (
	// openWithin bounds the time to open. A longer one fails the run.
	openWithin = 2 * time.Minute
	// stepWithin bounds a step.
	stepWithin = 12 * time.Hour
	// window is the number of untimed puts in flight.
	window = 5000
	// lookEach is how often the log's size is sampled during the overwrites.
	lookEach = 200 * time.Millisecond
	cache    = "keys"
)

// measurer measures one node across its restarts.
type measurer struct {
	options
	node *life.Node
	r    Result
}

func (m *measurer) measure(ctx context.Context, progress io.Writer) (*Result, error) {
	m.r = Result{
		System: "margay, fsync always, " + m.Transport, Keys: m.keys, KeySize: m.keySize, ValueSize: m.size, Shards: m.shards, Rate: m.rate,
		Live: int64(m.keys) * int64(m.keySize+m.size),
	}
	err := life.RunSteps(ctx, progress, stepWithin+m.duration, []life.Step{
		{What: "measuring an empty node", Do: m.begin},
		{What: "putting all keys once", Do: m.fill},
		{What: "opening after a stop", Do: m.stopped},
		{What: "timing puts before compaction", Do: m.calm},
		{What: "overwriting", Do: m.overwrite},
		{What: "timing puts during compaction", Do: m.compact},
		{What: "opening after a kill", Do: m.killed},
		{What: "timing puts during mass expiry", Do: m.expire},
	})
	if err != nil {
		return nil, err
	}
	r := m.r
	r.DiskRatio = float64(r.DiskMost) / float64(r.Live)
	r.ExpiryRatio = r.Expiry.P99 / r.Calm.P99
	if r.Reclaimed > 0 {
		r.ReclaimRatio = r.Reclaim.P99 / r.Calm.P99
	}
	return &r, nil
}

// begin times a restart with an empty cache.
func (m *measurer) begin(ctx context.Context) error {
	if err := m.node.Cache(ctx, cache, m.shards); err != nil {
		return err
	}
	m.node.Stop()
	took, err := m.open(ctx, 0)
	m.r.OpenEmpty = took.Seconds()
	return err
}

// open starts the node and times it until a get succeeds. The cache must have the given number of
// keys.
func (m *measurer) open(ctx context.Context, keys int) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, openWithin)
	defer cancel()
	begin := time.Now()
	if err := m.node.Start(ctx); err != nil {
		return 0, err
	}
	k := m.node.Client.Cache(cache)
	for {
		_, err := k.Get(ctx, load.Key(0, m.keySize))
		if err == nil || (keys == 0 && errors.Is(err, client.ErrNotFound)) {
			break
		}
		if ctx.Err() != nil || errors.Is(err, client.ErrNotFound) {
			return 0, err
		}
	}
	took := time.Since(begin)
	n, err := k.Count(ctx)
	if err == nil && n != uint64(keys) {
		err = fmt.Errorf("found %d keys: want %d", n, keys)
	}
	return took, err
}

// run runs a put workload on the cache.
func (m *measurer) run(ctx context.Context, spec load.Spec, ttl time.Duration) (*load.Result, error) {
	spec.KeySize, spec.Size = m.keySize, m.size
	return m.node.Put(ctx, m.Transport, cache, spec, ttl)
}

// timed puts random keys at the fixed rate.
func (m *measurer) timed(ctx context.Context) (*load.Result, error) {
	return m.run(ctx, load.Spec{
		Keys: m.keys, Random: true, InFlight: window, Rate: m.rate, Duration: m.duration, Warmup: time.Second,
	}, 0)
}

func (m *measurer) fill(ctx context.Context) error {
	before, err := m.node.Held(ctx)
	if err != nil {
		return err
	}
	r, err := m.run(ctx, load.Spec{Keys: m.keys, Messages: int64(m.keys), InFlight: window}, 0)
	if err != nil {
		return err
	}
	m.r.FillRate = r.Rate
	after, err := m.node.Held(ctx)
	if err != nil {
		return err
	}
	m.r.IndexBytes = float64(after-before)/float64(m.keys) - float64(m.keySize)
	m.r.DiskFilled, err = m.disk()
	return err
}

func (m *measurer) calm(ctx context.Context) error {
	r, err := m.timed(ctx)
	if err == nil {
		m.r.Calm = r.Latency
	}
	return err
}

func (m *measurer) stopped(ctx context.Context) error {
	m.node.Stop()
	took, err := m.open(ctx, m.keys)
	m.r.OpenStopped = took.Seconds()
	return err
}

func (m *measurer) killed(ctx context.Context) error {
	if err := m.node.Kill(); err != nil {
		return err
	}
	took, err := m.open(ctx, m.keys)
	m.r.OpenKilled = took.Seconds()
	return err
}

// overwrite puts all keys repeatedly, and samples the disk use.
func (m *measurer) overwrite(ctx context.Context) error {
	quit := make(chan struct{})
	var looking sync.WaitGroup
	var most int64
	var failed error
	looking.Go(func() {
		tick := time.NewTicker(lookEach)
		defer tick.Stop()
		for {
			n, err := m.disk()
			most, failed = max(most, n), errors.Join(failed, err)
			select {
			case <-tick.C:
			case <-quit:
				return
			}
		}
	})
	r, err := m.run(ctx, load.Spec{Keys: m.keys, Random: true, Messages: max(1, int64(m.overwrites*float64(m.keys))), InFlight: window}, 0)
	close(quit)
	looking.Wait()
	if err = errors.Join(err, failed); err != nil {
		return err
	}
	m.r.Overwrites = r.Rate
	if m.r.DiskEnd, err = m.disk(); err != nil {
		return err
	}
	m.r.DiskMost = max(most, m.r.DiskEnd)
	return nil
}

// compact times puts once the log has reached its largest size, so that they cause compaction.
func (m *measurer) compact(ctx context.Context) error {
	before, err := m.disk()
	if err != nil {
		return err
	}
	r, err := m.timed(ctx)
	if err != nil {
		return err
	}
	after, err := m.disk()
	if err != nil {
		return err
	}
	m.r.Reclaim = r.Latency
	// A lower bound on the bytes that the puts added, excluding the warm-up.
	m.r.Reclaimed = max(0, before+r.Messages*int64(m.keySize+m.size)-after)
	return nil
}

// expire times puts while other keys expire in the middle of the measurement.
func (m *measurer) expire(ctx context.Context) error {
	begin := time.Now()
	probe, err := m.run(ctx, load.Spec{Keys: m.expiring, Messages: int64(m.expiring), InFlight: window}, 0)
	if err != nil {
		return err
	}
	// Allow the same time again, plus the warm-up and half of the measurement.
	ttl := max(time.Since(begin), time.Duration(probe.Seconds*1e9)) + time.Second + m.duration/2
	if _, err = m.run(ctx, load.Spec{Keys: m.expiring, Messages: int64(m.expiring), InFlight: window}, ttl); err != nil {
		return err
	}
	r, err := m.timed(ctx)
	if err != nil {
		return err
	}
	m.r.Expiry = r.Latency
	n, err := m.node.Client.Cache(cache).Count(ctx)
	m.r.Expired = int64(m.keys) - int64(n)
	if err == nil && m.r.Expired <= 0 {
		err = errors.New("no key has expired")
	}
	return err
}

// disk returns the total size of the log's files.
func (m *measurer) disk() (n int64, err error) {
	err = filepath.WalkDir(filepath.Join(m.node.Data(), "shards"), func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			var info fs.FileInfo
			if info, err = d.Info(); err == nil {
				n += info.Size()
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // it was removed meanwhile
		}
		return err
	})
	return n, err
}
