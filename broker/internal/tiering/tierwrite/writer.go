// SPDX-License-Identifier: Apache-2.0

// Package tierwrite makes all of a broker's changes to the store of tiered logs.
//
//   - A [Shard] uploads the sealed segments of a shard that the broker leads, and sweeps the objects
//     that the log's start has passed. [planSweep] decides which those are.
//   - The [OrphanScan] finds the objects that belong to no such shard, and a [Prune] removes
//     unused objects for an operator.
//   - The [Writer] holds what the shards share, and deletes the objects of deleted logs.
//
// Every change follows a read of the store's owner. A store that is unclaimed, unmounted or another
// cluster's is never changed.
package tierwrite

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"margay.dev/broker/internal/accounting/meter"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/wait"
)

const (
	maxUploads = 2 // at once, per broker
	maxChecks  = 2 // likewise; they free disk space, so they wait for no other shard's upload
	maxSweeps  = 4 // likewise; deleted logs count

	callTimeout = 30 * time.Second // for a request without a body
	listTimeout = 5 * time.Minute  // for all pages of a listing

	// deletesPerCheck is how many objects are deleted after one read of the owner.
	deletesPerCheck = 100
	// maxPiece is the most bytes that an upload sends between two waits for its rate.
	maxPiece = 256 << 10
)

// ErrNoStore is the failure of a tiered shard on a broker without a store.
var ErrNoStore = errors.New("this broker has no store for tiered logs: set tier.url")

// Config configures a [Writer].
type Config struct {
	Store tier.Store // nil if the broker has none
	Owner func() (owner tier.Owner, known bool)
	// Vouched reports whether no log can have been deleted without this broker's knowledge.
	Vouched    func() bool
	Rate       int64 // uploaded bytes per second; 0 for no limit
	Registerer prometheus.Registerer
}

// Writer is a broker's write access to its store. It starts no goroutine, and is safe for concurrent use.
type Writer struct {
	store   tier.Store
	owner   func() (tier.Owner, bool)
	vouched func() bool
	limiter *rate.Limiter // nil for no limit
	uploads permits
	checks  permits
	sweeps  permits

	uploadedBytes, deleted, failures prometheus.Counter
}

// New returns a writer.
func New(cfg Config) *Writer {
	on := meter.On(cfg.Registerer)
	w := &Writer{
		store: cfg.Store, owner: cfg.Owner, vouched: cfg.Vouched,
		uploads: make(permits, maxUploads), checks: make(permits, maxChecks), sweeps: make(permits, maxSweeps),
		uploadedBytes: on.Counter("margay_tier_uploaded_bytes_total", "Bytes of the objects that were stored for tiered logs."),
		deleted:       on.Counter("margay_tier_deleted_objects_total", "Objects deleted from the store of tiered logs."),
		failures:      on.Counter("margay_tier_write_failures_total", "Uploads, sweeps and deletions in the store that failed; each is retried."),
	}
	if cfg.Rate > 0 {
		// A piece takes at most a second, because a store closes a connection that is idle.
		w.limiter = rate.NewLimiter(rate.Limit(cfg.Rate), int(min(cfg.Rate, maxPiece)))
	}
	return w
}

// Simulate removes the limits that wait, because a simulation runs all jobs on one goroutine. It must
// precede any other call.
func (w *Writer) Simulate() { w.limiter, w.uploads, w.checks, w.sweeps = nil, nil, nil, nil }

// permits bounds concurrent work, in order of arrival. If it is nil, there is no bound.
type permits chan struct{}

// run calls work once a permit is free.
func (s permits) run(ctx context.Context, work func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if s == nil {
		return work()
	}
	select {
	case s <- struct{}{}:
		defer func() { <-s }()
		return work()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// checkOwner returns nil only if this broker may change the store.
func (w *Writer) checkOwner(ctx context.Context) error {
	if w.store == nil {
		return ErrNoStore
	}
	owner, known := w.owner()
	if !known {
		return fmt.Errorf("use %s: the broker has no catalog yet", w.store)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return tier.CheckOwner(ctx, w.store, owner)
}

// list returns the objects below a prefix of a store that this cluster owns. Any other store would seem
// to have lost them.
func (w *Writer) list(ctx context.Context, prefix string) ([]tier.Object, error) {
	if err := w.checkOwner(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := wait.WithStallTimeout(ctx, listTimeout)
	defer cancel()
	return w.store.List(ctx, prefix)
}

// deleteAll deletes objects in order, until one fails or the store changes its owner.
func (w *Writer) deleteAll(ctx context.Context, names []string) error {
	for i, name := range names {
		if i%deletesPerCheck == 0 {
			if err := w.checkOwner(ctx); err != nil {
				return err
			}
		}
		call, cancel := context.WithTimeout(ctx, callTimeout)
		err := w.store.Delete(call, name)
		cancel()
		if err != nil {
			return err
		}
		w.deleted.Inc()
	}
	return nil
}

// Purge deletes all objects of a log. The catalog must mark the log as deleted, and its shards must have
// closed on this broker. After an error, the caller must retry unless [IsFinal] reports true.
//
// It keeps the objects with records that the deletion may not cover, and describes them in kept; see
// [markerSuffix].
func (w *Writer) Purge(ctx context.Context, log batch.LogID) (kept string, err error) {
	err = w.sweeps.run(ctx, func() error {
		objects, err := w.list(ctx, tier.LogPrefix(log))
		if err != nil {
			return err
		}
		remove, keep := planPurge(objects)
		if len(keep) > 0 {
			kept = sample(keep)
		}
		return w.deleteAll(ctx, remove)
	})
	if err != nil && !IsFinal(err) {
		w.failures.Inc()
	}
	return kept, err
}

// IsFinal reports whether an error of [Writer.Purge] means that the objects are not this broker's to
// delete. A store without an owner may only be unmounted, so that is not final.
func IsFinal(err error) bool { return errors.Is(err, ErrNoStore) || errors.Is(err, tier.ErrOtherOwner) }

const (
	firstBackoff = 200 * time.Millisecond
	maxBackoff   = 15 * time.Second
)

// retry is the state of work that is repeated until it succeeds.
type retry struct {
	err     error // error of the last attempt
	at      time.Time
	backoff time.Duration
}

// record notes the result of an attempt. The next one waits for between half and all of the backoff, so
// that the shards do not return to a throttling store together.
func (r *retry) record(now time.Time, err error, jitter *rand.PCG) {
	if err == nil {
		*r = retry{}
		return
	}
	r.err = err
	r.backoff = wait.Double(r.backoff, firstBackoff, maxBackoff)
	r.at = now.Add(r.backoff - time.Duration(jitter.Uint64()%uint64(r.backoff/2)))
}

func (r *retry) due(now time.Time) bool { return !now.Before(r.at) }
