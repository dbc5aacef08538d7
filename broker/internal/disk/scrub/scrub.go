// SPDX-License-Identifier: Apache-2.0

// Package scrub rereads a broker's copies in the background, to find damage while other replicas
// can still repair it.
package scrub

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/accounting/meter"
	"margay.dev/broker/internal/reading/historypool"
	"margay.dev/storage"
	"margay.dev/wire/wait"
)

const (
	defaultInterval = 24 * time.Hour
	// firstPass bounds the wait after a start, so that a broker that restarts daily still scrubs.
	firstPass = 10 * time.Minute
	// minCharge is the least that a read counts for, so that many small files are paced too.
	minCharge = 16 << 10
)

// Host has the copies to check.
type Host interface {
	Copies() []host.Copy
	ReportDamage(host.Ref, *storage.CorruptError)
	History() *historypool.Pool
}

// Scrubber checks every copy on disk, one at a time.
type Scrubber struct {
	host     Host
	rate     int64
	interval time.Duration
	log      *slog.Logger

	bytes, passes, damaged prometheus.Counter
}

// New returns a scrubber that reads at most rate bytes per second, and pauses for interval (default
// 24 h) between passes. If rate is zero, it reads nothing.
func New(h Host, rate int64, interval time.Duration, log *slog.Logger, r prometheus.Registerer) *Scrubber {
	m := meter.On(r)
	return &Scrubber{
		host: h, rate: rate, interval: cmp.Or(interval, defaultInterval),
		log:     cmp.Or(log, slog.New(slog.DiscardHandler)),
		bytes:   m.Counter("margay_scrub_bytes_total", "Bytes whose checksums the scrub has verified."),
		passes:  m.Counter("margay_scrub_passes_total", "Completed scrubs of all replicas on this node."),
		damaged: m.Counter("margay_scrub_damaged_total", "Times that the scrub found a replica damaged."),
	}
}

// Run scrubs until ctx ends, and then returns nil.
func (s *Scrubber) Run(ctx context.Context) error {
	for pause := min(s.interval, firstPass); s.rate > 0 && wait.Sleep(ctx, pause) && ctx.Err() == nil; pause = s.interval {
		s.pass(ctx)
	}
	return nil
}

func (s *Scrubber) pass(ctx context.Context) {
	// In a fixed order, restarts could keep the last copies from ever being checked.
	copies, seed := s.host.Copies(), maphash.MakeSeed()
	slices.SortFunc(copies, func(a, b host.Copy) int {
		return cmp.Compare(maphash.Comparable(seed, a.Ref), maphash.Comparable(seed, b.Ref))
	})
	job := s.host.History().Blocking("", historypool.Upkeep, ctx.Done()) // no tenant has that name
	for _, c := range copies {
		if _, inMemory := c.Log.(*storage.Memory); inMemory {
			continue
		}
		job.Wait()
		err := storage.Walk(c.Log, 0, math.MaxUint64, func(_ uint64, run []byte) error {
			job.End()
			s.bytes.Add(float64(len(run)))
			wait.Sleep(ctx, time.Duration(int64(max(len(run), minCharge))*int64(time.Second)/s.rate))
			job.Wait() // for the next read
			return ctx.Err()
		})
		job.End()
		log := s.log.With("log", c.Ref.Log, "shard", c.Ref.Shard, "error", err)
		switch corrupt, damaged := errors.AsType[*storage.CorruptError](err); {
		case ctx.Err() != nil:
			return
		case damaged:
			log.Error("the scrub found a damaged copy")
			s.host.ReportDamage(c.Ref, corrupt)
			s.damaged.Inc()
		case err != nil && !errors.Is(err, storage.ErrClosed):
			log.Warn("cannot scrub a copy; skipping it until the next pass")
		}
	}
	s.passes.Inc()
}
