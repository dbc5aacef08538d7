// SPDX-License-Identifier: Apache-2.0

// Package linkrows has the workloads of `lossy table`. Margay and JetStream run the same code through a
// [Client] each. The caller shapes the link.
package linkrows

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// The links that the rows expect, as round-trip times and bits per second.
const (
	LongTrip   = 150 * time.Millisecond
	WorkerRate = 2_000_000
	ImportRate = 8_000_000
	GetsRate   = 4_000_000
)

// Kind is a kind of log.
type Kind int

// The kinds. A cache has 32 shards if the system has shards, and a replicated stream has three copies.
const (
	Stream Kind = iota
	Replicated
	Queue
	Cache
)

// Client is a connection to a system. It is safe for concurrent use.
type Client interface {
	// Create creates a log, and returns its leader if it is replicated.
	Create(ctx context.Context, kind Kind, log string) (leader string, err error)
	// Write waits for the acknowledgement. Only a cache's records have a key.
	Write(ctx context.Context, log, key string, value []byte) error
	// Get returns the value of a cache's key.
	Get(ctx context.Context, log, key string) ([]byte, error)
	// Work handles and acknowledges a queue's jobs with default settings, until ctx ends.
	Work(ctx context.Context, log string, handle func(value []byte)) error
	// Mirror copies a cache to memory, and returns its number of keys.
	Mirror(ctx context.Context, log string) (int, error)
	Close()
}

// Connect returns a new client. If far is set, its traffic crosses the link.
type Connect func(ctx context.Context, far bool) (Client, error)

// measurement holds the clients and the new log with which one row is measured.
type measurement struct {
	connect Connect
	near    Client
	log     string
	leader  string
}

// Measure runs the row "worker", "gets", "import", "mirror", "first" or "steady", and describes the result.
func Measure(ctx context.Context, name string, connect Connect) (_ string, err error) {
	r := &measurement{connect: connect, log: fmt.Sprint(name, time.Now().UnixMicro())}
	row, known := map[string]struct {
		kind    Kind
		measure func(context.Context) (string, error)
	}{
		"worker": {Queue, r.worker}, "import": {Replicated, r.importing}, "mirror": {Cache, r.mirror},
		"first": {Stream, r.first}, "steady": {Stream, r.steady}, "gets": {Cache, r.gets},
	}[name]
	if !known {
		return "", fmt.Errorf("unknown row %q", name)
	}
	ctx, cancel := context.WithTimeout(ctx, 70*time.Second)
	defer cancel()
	if r.near, err = connect(ctx, false); err != nil {
		return "", err
	}
	defer r.near.Close()
	if r.leader, err = r.near.Create(ctx, row.kind, r.log); err != nil {
		return "", err
	}
	return row.measure(ctx)
}

// Median returns the median of at least one time.
func Median(all []time.Duration) time.Duration { return slices.Sorted(slices.Values(all))[len(all)/2] }

func trips(d time.Duration) string { return fmt.Sprintf("%.2f", float64(d)/float64(LongTrip)) }

func percentOf(rate, bytes int, took time.Duration) float64 {
	return 100 * float64(8*bytes) / took.Seconds() / float64(rate)
}

// fill writes n incompressible values.
func (r *measurement) fill(ctx context.Context, n, size int, keyed bool) error {
	var g errgroup.Group
	g.SetLimit(128)
	for i := range n {
		key, value := "", make([]byte, size)
		_, _ = rand.Read(value) // never fails
		if keyed {
			key = strconv.Itoa(i)
		}
		g.Go(func() error { return r.near.Write(ctx, r.log, key, value) })
	}
	return g.Wait()
}

func (r *measurement) worker(ctx context.Context) (string, error) {
	const jobs, size = 50, 200 << 10 // they outlast the default ack wait
	const repeatsWithin = 3 * time.Second
	if err := r.fill(ctx, jobs, size, false); err != nil {
		return "", err
	}
	far, err := r.connect(ctx, true)
	if err != nil {
		return "", err
	}
	defer far.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var took time.Duration
	seen, repeats, start := map[string]bool{}, 0, time.Now()
	err = far.Work(ctx, r.log, func(value []byte) {
		id := string(value[:16])
		if seen[id] {
			repeats++
			return
		}
		seen[id] = true
		if len(seen) == jobs {
			took = time.Since(start)
			time.AfterFunc(repeatsWithin, cancel)
		}
	})
	if took == 0 {
		return "", errors.Join(fmt.Errorf("only %d of %d jobs ran", len(seen), jobs), err)
	}
	return fmt.Sprintf("%.0f%%, %d repeated", percentOf(WorkerRate, jobs*size, took), repeats), nil
}

func (r *measurement) mirror(ctx context.Context) (string, error) {
	const keys = 20_000
	if err := r.fill(ctx, keys, 100, true); err != nil {
		return "", err
	}
	far, err := r.connect(ctx, true)
	if err != nil {
		return "", err
	}
	defer far.Close()
	start := time.Now()
	n, err := far.Mirror(ctx, r.log)
	if err == nil && n != keys {
		err = fmt.Errorf("mirrored %d of %d keys", n, keys)
	}
	return trips(time.Since(start)), err
}

func (r *measurement) first(ctx context.Context) (string, error) {
	var all []time.Duration
	for range 3 {
		start := time.Now()
		far, err := r.connect(ctx, true)
		if err != nil {
			return "", err
		}
		err = far.Write(ctx, r.log, "", make([]byte, 128))
		all = append(all, time.Since(start))
		far.Close()
		if err != nil {
			return "", err
		}
	}
	return trips(Median(all)), nil
}

func (r *measurement) steady(ctx context.Context) (string, error) {
	far, err := r.connect(ctx, true)
	if err != nil {
		return "", err
	}
	defer far.Close()
	median, err := Steady(ctx, far, r.log, 5*time.Millisecond, time.After(4*time.Second))
	return trips(median), err
}

// Steady writes 128 bytes at each interval, without waiting for earlier writes, until end is ready. It returns
// the median latency.
func Steady(ctx context.Context, c Client, log string, interval time.Duration, end <-chan time.Time) (time.Duration, error) {
	var (
		g   errgroup.Group
		mu  sync.Mutex
		all []time.Duration
	)
	for tick := time.Tick(interval); ; {
		g.Go(func() error {
			start := time.Now()
			err := c.Write(ctx, log, "", make([]byte, 128))
			mu.Lock()
			defer mu.Unlock()
			all = append(all, time.Since(start))
			return err
		})
		select {
		case <-tick:
		case <-end:
			err := g.Wait()
			return Median(all), err
		}
	}
}

// neighbor creates a stream with the same leader, whose writes therefore share the import's links.
func (r *measurement) neighbor(ctx context.Context) (string, error) {
	for i := 0; ; i++ {
		log := fmt.Sprint(r.log, "-", i)
		if leader, err := r.near.Create(ctx, Replicated, log); err != nil || leader == r.leader {
			return log, err
		}
	}
}

func (r *measurement) importing(ctx context.Context) (string, error) {
	const records, size, interval = 200, 60_000, 100 * time.Millisecond
	small, err := r.neighbor(ctx)
	if err != nil {
		return "", err
	}
	other, err := r.connect(ctx, false)
	if err != nil {
		return "", err
	}
	defer other.Close()
	// A new stream's first writes wait for its shard to open. That belongs neither to the quiet median nor to
	// the import.
	if err := errors.Join(other.Write(ctx, small, "", nil), r.near.Write(ctx, r.log, "", nil)); err != nil {
		return "", err
	}
	quiet, err := Steady(ctx, other, small, interval, time.After(2*time.Second))
	if err != nil {
		return "", err
	}
	var g errgroup.Group
	var took time.Duration
	start, imported := time.Now(), make(chan time.Time)
	g.Go(func() error {
		defer close(imported)
		err := r.fill(ctx, records, size, false)
		took = time.Since(start)
		return err
	})
	busy, err := Steady(ctx, other, small, interval, imported)
	err = errors.Join(err, g.Wait())
	return fmt.Sprintf("%.1f times %d ms, %.0f%%", float64(busy)/float64(quiet), quiet.Milliseconds(), percentOf(ImportRate, records*size, took)), err
}
