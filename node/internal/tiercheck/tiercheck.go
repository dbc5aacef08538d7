// SPDX-License-Identifier: Apache-2.0

// Package tiercheck finds out whether a broker can use its store for tiered logs, and records the
// store's owner.
//
// A [Checker] carries out the control plane's orders. While logs are tiered, it also rereads the store's
// owner, so that a follower reports a bad key or a missing mount before it has to lead. [Checker.Access]
// decides whether the broker should lead tiered shards.
package tiercheck

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage/tier"
	"margay.dev/wire/wait"
)

const (
	// timeout bounds each of the eight requests of an examination. The control plane waits longer.
	timeout = 4 * time.Second
	// watchTimeout bounds each request of a periodic probe, for which no caller waits.
	watchTimeout = 10 * time.Second
	// The owner is reread at healthyInterval, and at faultyInterval after a failure.
	healthyInterval = 15 * time.Second
	faultyInterval  = 2 * time.Second
	// startInterval applies until the broker has a catalog.
	startInterval = 100 * time.Millisecond
	// probeNames is how many names a broker's probes use in turn.
	probeNames = 4
	// maxOrders bounds the waiting orders, and the results. Each instance has one order at a time.
	maxOrders = 8
)

// Config configures a [Checker]. Only Unused and OwnerFound are optional. The functions must not block.
type Config struct {
	Store tier.Store
	// Unused is a single node's default store, if tier.url names another.
	Unused tier.Store
	Node   string
	// OwnerFound, if set, is called if an order finds the right owner, and the previous one did not.
	OwnerFound func()
	// Owner returns the owner that the store must name, once the broker knows it.
	Owner func() (owner tier.Owner, known bool)
	// InUse reports whether the catalog has tiered logs.
	InUse func() bool
	// Suspect reports whether an upload fails, or another broker cannot use the store. The checker then tests
	// every kind of request, because a store may be readable and still refuse changes.
	Suspect func() bool
}

// Checker examines one store. It is safe for concurrent use.
type Checker struct {
	cfg    Config
	orders chan submission
	probes int // counts the names of probe objects; only the goroutine that probes uses it

	unowned bool // the latest call of Examine did not find the right owner

	mu        sync.Mutex
	submitted []string               // ids of the latest orders
	results   []brokerapi.TierResult // results of the latest orders; the slice is replaced, never modified
	health    health
}

type submission struct {
	brokerapi.TierOrder
	done func()
}

// New returns a checker, without any I/O.
func New(cfg Config) *Checker {
	return &Checker{cfg: cfg, orders: make(chan submission, maxOrders)}
}

// Run carries out submitted orders and rereads the owner, until ctx ends.
func (c *Checker) Run(ctx context.Context) {
	timer := time.NewTimer(startInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case order := <-c.orders:
			c.record(c.Examine(ctx, order.TierOrder))
			order.done()
		case <-timer.C:
			timer.Reset(c.watch(ctx))
		}
	}
}

// watch checks the store if logs are tiered, and returns the pause until the next call.
func (c *Checker) watch(ctx context.Context) time.Duration {
	owner, known := c.cfg.Owner()
	if !known {
		return startInterval
	}
	if !c.cfg.InUse() {
		return faultyInterval
	}
	ctx, cancel := wait.WithStallTimeout(ctx, watchTimeout)
	defer cancel()
	err := c.checkOwner(ctx, owner)
	// A store bills each request, so a healthy one gets only that read.
	if err == nil && (!c.state().passed || c.cfg.Suspect()) {
		err = c.probe(ctx)
	}
	c.note(err)
	if err != nil {
		return faultyInterval
	}
	return healthyInterval
}

// Submit queues an order for [Checker.Run], which calls done once [Checker.Report] has its result. It
// ignores a known order, because the control plane repeats each until it sees the result.
func (c *Checker) Submit(order brokerapi.TierOrder, done func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if slices.Contains(c.submitted, order.ID) {
		return
	}
	select {
	case c.orders <- submission{order, done}:
		c.submitted = appendLatest(c.submitted, order.ID)
	default: // the next heartbeat brings it again
	}
}

func (c *Checker) record(r brokerapi.TierResult) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.results = appendLatest(c.results, r)
}

// appendLatest returns a new slice with the latest maxOrders items.
func appendLatest[T any](items []T, item T) []T {
	return slices.Concat(items[max(len(items)+1-maxOrders, 0):], []T{item})
}

// Report returns the store's URL, the broker's access to it, and the results of the latest submitted orders.
func (c *Checker) Report() *brokerapi.TierReport {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &brokerapi.TierReport{
		Store:   c.cfg.Store.String(),
		Access:  c.health.access(time.Now()),
		Failing: c.health.problem != nil,
		Results: c.results,
	}
}

// Reread returns an error unless the store names this cluster as its owner. It returns nil while the
// broker has no catalog.
func (c *Checker) Reread(ctx context.Context) error {
	owner, known := c.cfg.Owner()
	if !known {
		return nil
	}
	return c.checkOwner(ctx, owner)
}

func (c *Checker) checkOwner(ctx context.Context, owner tier.Owner) error {
	defer wait.Progress(ctx)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := tier.CheckOwner(ctx, c.cfg.Store, owner)
	if !errors.Is(err, tier.ErrOtherOwner) || c.cfg.Unused == nil {
		return err
	}
	// A promoted node may have been given its old primary's settings. The usual advice, to claim the store,
	// would let it delete the objects of that primary.
	if tier.CheckOwner(ctx, tier.Private(c.cfg.Unused), owner) == nil {
		return fmt.Errorf("use %s: %w, and this node's objects are in %s; restart it without tier.url, or move those objects to a new store",
			c.cfg.Store, tier.ErrOtherOwner, c.cfg.Unused)
	}
	return err
}

// Examine carries out an order within a bounded time. It changes nothing in a store of another owner or
// of none, unless the order is to take ownership. Calls must not overlap, because they use the
// same objects.
func (c *Checker) Examine(ctx context.Context, order brokerapi.TierOrder) brokerapi.TierResult {
	result := brokerapi.TierResult{ID: order.ID}
	owner, known := c.cfg.Owner()
	if !known {
		result.Problem = "the broker is still starting"
		return result
	}
	ctx, cancel := wait.WithStallTimeout(ctx, timeout)
	defer cancel()
	err := c.checkOwner(ctx, owner)
	if err != nil && order.Claim {
		err = c.takeOwnership(ctx, owner, err, order.Force)
	}
	if err == nil && c.unowned && c.cfg.OwnerFound != nil {
		c.cfg.OwnerFound()
	}
	c.unowned = err != nil
	if err == nil {
		result.Owned = true
		err = c.probe(ctx)
	}
	c.note(err)
	if err != nil {
		result.Problem = err.Error()
	}
	return result
}

// takeOwnership writes the owner, if the error that reading it gave permits that.
func (c *Checker) takeOwnership(ctx context.Context, owner tier.Owner, found error, force bool) error {
	ownerless := errors.Is(found, tier.ErrUnclaimed)
	switch {
	case !ownerless && !errors.Is(found, tier.ErrOtherOwner) && !errors.Is(found, tier.ErrMoved) && !errors.Is(found, tier.ErrDamaged):
		return found // the owner is unknown, so even force must not overwrite it
	case force:
	case !ownerless:
		return found
	case c.cfg.InUse():
		// Uploads into an empty mount point would be hidden once the real store is mounted.
		return fmt.Errorf("%s has no %s object although streams are tiered, so it may be the wrong store or not mounted; "+
			"if it is the right one, claim it with --force", c.cfg.Store, tier.OwnerName)
	}
	if err := tier.Claim(ctx, c.cfg.Store, owner); err != nil {
		return err
	}
	wait.Progress(ctx)
	return c.checkOwner(ctx, owner)
}

const probePrefix = "probe/"

// nextProbeName varies the name, because Google allows one change of a name each second. Names recur, so
// failed probes leave only a few objects.
func (c *Checker) nextProbeName() string {
	c.probes++
	return fmt.Sprintf("%s%s.%d", probePrefix, c.cfg.Node, c.probes%probeNames)
}

// probe makes every kind of request that tiering needs.
func (c *Checker) probe(ctx context.Context) error {
	store, data := c.cfg.Store, []byte(rand.Text())
	size := int64(len(data))
	// Segments are deleted from the disks on the strength of this checksum.
	switch err := store.Put(ctx, c.nextProbeName(), bytes.NewReader(data), size, md5.Sum(nil)); {
	case err == nil:
		return fmt.Errorf("%s accepted an object with a wrong Content-MD5, so it cannot prove that an upload is intact", store)
	case errors.Is(err, tier.ErrUnavailable): // the store has not judged the checksum
		return err
	}
	wait.Progress(ctx)
	name := c.nextProbeName()
	if err := store.Put(ctx, name, bytes.NewReader(data), size, md5.Sum(data)); err != nil {
		return err
	}
	wait.Progress(ctx)
	read, err := store.Get(ctx, name, 1, size)
	if err != nil {
		return err
	}
	if !bytes.Equal(read, data[1:]) {
		return fmt.Errorf("%s returned other bytes than were stored in %s", store, name)
	}
	wait.Progress(ctx)
	listed, err := store.List(ctx, probePrefix)
	if err != nil {
		return err
	}
	if !slices.Contains(listed, tier.Object{Name: name, Size: size}) {
		return fmt.Errorf("%s does not list the object %s that was just stored", store, name)
	}
	wait.Progress(ctx)
	return store.Delete(ctx, name)
}
