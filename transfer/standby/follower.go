// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/storage/vfs"
	"margay.dev/transfer/copies"
	"margay.dev/wire/control"
)

// DefaultKeepDeleted is the default of [Options.KeepDeleted].
const DefaultKeepDeleted = 24 * time.Hour

const (
	// roundInterval is how often each broker is asked for a round.
	roundInterval = 100 * time.Millisecond
	// restInterval replaces it once no broker has sent a shard's event for restAfter.
	restInterval = 300 * time.Millisecond
	restAfter    = time.Second
	// inboxSize bounds the events that wait for the loop, and so the standby's memory.
	inboxSize = 16
)

// Options configure a standby.
type Options struct {
	Source      *copies.Client
	Name        string        // name under which it reports to the primary; if empty, it does not report
	KeepDeleted time.Duration // how long a deleted log's files stay
	Logger      *slog.Logger
	Trust       *Trust       // if set, the CAs that it learns are saved
	Started     func() error // if set, called once the primary has accepted the key, or has proved unreachable
}

// follower is one run of a standby. One loop owns its fields; other goroutines post functions to it.
//
//  1. watchCatalog polls the control plane. The loop stores each catalog that continues the last.
//  2. A link connects to each broker. The loop requests rounds, each stamped with the time.
//  3. A broker offers the shards that it leads, and the loop attaches each at the end of its copy.
//  4. The loop writes the batches, and fetchers copy the objects. A shard's [progress] decides which
//     position is complete, and as of which stamp.
//  5. A commit flushes the changed files, and then appends the positions to the ledger.
//  6. Only then are the files deleted that the ledger no longer needs.
//
// A stamp is taken before its request is sent, so it is conservative whatever the primary's clock and the
// link's delay. After any error of the disk the run ends, and the next one cuts the files back to the ledger.
type follower struct {
	Options
	*Dir
	began       time.Time
	inbox       chan func() error
	workers     sync.WaitGroup
	reportNow   chan struct{}
	objectBytes atomic.Uint64 // received in this run
	verified    int64         // see header.Verified

	offered     *catalog // the primary's latest; nil until the first contact
	catalogAsOf int64
	unreachable string // why the last poll failed

	shards    map[control.ShardRef]*shard // also those that the catalog no longer lists
	brokers   map[string]context.CancelFunc
	links     map[uint64]*link
	lastEvent time.Time // time of the latest event of any attached shard
	lastID    uint64    // latest id given to a link or an attachment

	commits commits
	fetches fetches
	upkeep  upkeep
	space   space
}

// Run follows the primary until ctx ends, and then returns nil. dir must be missing, empty or a standby's.
// If it is a standby's, Run waits for a primary that is unreachable.
func Run(ctx context.Context, fsys vfs.FS, dir string, o Options) error {
	r := root{fsys, dir}
	if err := r.checkUsable(); err != nil {
		return err
	}
	if err := r.checkFirstContact(ctx, o.Source.REST); err != nil {
		return err
	}
	if err := r.create(); err != nil {
		return err
	}
	d, err := lock(r)
	if err != nil {
		return err
	}
	return errors.Join(d.follow(ctx, o, nil), d.Close())
}

// follow runs a follower until ctx ends, or until it reaches g, which may be nil.
func (d *Dir) follow(ctx context.Context, o Options, g *goal) error {
	if err := d.root.checkUsable(); err != nil { // again, under the lock
		return err
	}
	f := newFollower(d, o)
	f.upkeep.purges = g == nil
	if err := f.load(); err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	f.workers.Go(func() { f.watchCatalog(running) })
	f.workers.Go(func() { f.writeIndexes(running) })
	switch {
	case g == nil:
		f.workers.Go(func() { f.scrub(running) })
	case g.verify:
		f.workers.Go(func() { f.verifyOnce(running) })
	}
	for range fetchers {
		f.workers.Go(func() { f.fetchObjects(running) })
	}
	if f.Name != "" {
		f.workers.Go(func() { f.report(running) })
	}
	err := f.loop(running, g)
	stop()
	f.workers.Wait()
	err = f.lastCommit(err)
	if err != nil {
		f.reportFault(ctx, err)
	}
	return err
}

func newFollower(d *Dir, o Options) *follower {
	o.KeepDeleted = cmp.Or(o.KeepDeleted, DefaultKeepDeleted)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return &follower{
		Options: o, Dir: d, began: time.Now(), lastEvent: time.Now(),
		inbox: make(chan func() error, inboxSize), reportNow: make(chan struct{}, 1),
		shards: map[control.ShardRef]*shard{}, brokers: map[string]context.CancelFunc{}, links: map[uint64]*link{},
		commits: newCommits(), fetches: newFetches(), space: space{starved: map[*shard]bool{}},
	}
}

// load cuts the files back to the ledger.
func (f *follower) load() error {
	// A time in the future was taken before the clock was set back, and would vouch for later writes.
	now := time.Now().UnixMicro()
	if f.ledger.CatalogAsOf > now {
		f.ledger.CatalogAsOf = 0
	}
	if f.ledger.Verified > now {
		f.ledger.Verified = 0
	}
	f.catalogAsOf, f.verified = f.ledger.CatalogAsOf, f.ledger.Verified
	for ref, r := range f.ledger.shards {
		if r.AsOf > now {
			r.AsOf = 0
		}
		if f.ledger.Settling { // a promotion was interrupted, so copying resumes at the complete range
			r.Written = nil
		}
		s, err := f.loadShard(r)
		if err != nil {
			return err
		}
		f.ledger.shards[ref] = s.record()
	}
	f.ledger.Settling = false
	if err := f.listShards(f.catalogAsOf); err != nil {
		return err
	}
	f.measureSpace()
	return f.rewriteLedger() // which also drops a torn line
}

func (f *follower) loop(ctx context.Context, g *goal) error {
	ticker := time.NewTicker(roundInterval)
	defer ticker.Stop()
	for {
		var finished bool
		var err error
		select {
		case <-ctx.Done():
			return nil
		case handle := <-f.inbox:
			err = handle()
		case <-ticker.C:
			ticker.Reset(f.tickInterval())
			f.measureSpace()
			f.requestRounds()
			f.startFetches()
			f.commitIfDue()
		case result := <-f.commits.done:
			err = f.onCommit(result)
			if err == nil && g != nil {
				finished, err = g.reached(f, time.Now())
			}
		}
		if finished || err != nil {
			return err
		}
	}
}

func (f *follower) tickInterval() time.Duration {
	if time.Since(f.lastEvent) > restAfter {
		return restInterval
	}
	return roundInterval
}

// post has the loop call handle, unless ctx ends first. An error from handle ends the run.
func (f *follower) post(ctx context.Context, handle func() error) {
	if ctx.Err() != nil {
		return
	}
	select {
	case f.inbox <- handle:
	case <-ctx.Done():
	}
}

// ask has the loop call get, and returns its result. If ctx ends first, it returns the zero value.
func ask[T any](ctx context.Context, f *follower, get func() T) (result T) {
	results := make(chan T, 1)
	f.post(ctx, func() error {
		results <- get()
		return nil
	})
	select {
	case result = <-results:
	case <-ctx.Done():
	}
	return result
}

func (f *follower) newID() uint64 {
	f.lastID++
	return f.lastID
}
