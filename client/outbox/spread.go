// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"context"
	"slices"
	"sync"
	"time"

	"margay.dev/client"
)

const (
	// rowsPerPublisher is how many rows of a shard are worth a publisher, which costs a lookup and a lane.
	rowsPerPublisher = 32
	// openWithin bounds the lookups of a round's extra publishers. It is a small part of [startWithin].
	openWithin = 500 * time.Millisecond
)

// spread gives each chain its publisher, and returns the extra publishers, which the caller must close.
//
// A publisher without a producer id keeps only four records in flight to a nearby shard, so one flush
// would store at most four rows. A backlog therefore takes several publishers. They need no order among
// them, because a key has only one row in flight.
func (r *round) spread(ctx context.Context, shards map[uint32][]chain) (extra []*client.Publisher) {
	most := 1
	for _, chains := range shards {
		most = max(most, publishersFor(chains))
	}
	extra = r.openPublishers(ctx, most-1)
	all := append([]*client.Publisher{r.publisher}, extra...)
	for _, chains := range shards {
		n := min(publishersFor(chains), len(all))
		for i, c := range chains {
			for _, row := range c {
				row.publisher = all[i%n]
			}
		}
	}
	return extra
}

// publishersFor returns how many publishers the chains of one shard can keep busy.
func publishersFor(chains []chain) int {
	rows := 0
	for _, c := range chains {
		rows += len(c)
	}
	return max(1, min(rows/rowsPerPublisher, len(chains)))
}

// openPublishers returns up to n new publishers that have found the log. It leaves out the others, so
// that a failed lookup costs only speed.
func (r *round) openPublishers(ctx context.Context, n int) []*client.Publisher {
	if r.lookupErr != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, openWithin)
	defer cancel()
	opened := make([]*client.Publisher, n)
	var lookups sync.WaitGroup
	for i := range opened {
		lookups.Go(func() {
			p := newPublisher(r.client, r.log)
			if _, err := p.ShardOf(ctx, client.Record{Key: []byte{}}); err != nil {
				_ = p.Close(ctx) // it has no records
				return
			}
			opened[i] = p
		})
	}
	lookups.Wait()
	return slices.DeleteFunc(opened, func(p *client.Publisher) bool { return p == nil })
}

// closeExtra closes the round's extra publishers, also if ctx has ended.
func (r *round) closeExtra(ctx context.Context) {
	ctx, cancel := r.untilDelivered(context.WithoutCancel(ctx))
	defer cancel()
	var closers sync.WaitGroup
	for _, p := range r.extra {
		closers.Go(func() { _ = p.Close(ctx) }) // each row has its own outcome
	}
	closers.Wait()
}
