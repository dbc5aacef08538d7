// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"context"
	"sync"
	"time"

	"margay.dev/client"
)

const (
	// startWithin and deliveryTimeout bound the time for which a round publishes. Together they stay well
	// below the 15 s after which Postgres takes the round's lock.
	startWithin     = 2 * time.Second
	deliveryTimeout = 5 * time.Second
	// initialWindow is how many bytes a round sends before its first acknowledgement. Its shards share them.
	initialWindow = 128 << 10
)

// chain is the waiting rows of a key, in order. A row without a key is a chain of its own.
type chain []*row

// publish tries the waiting rows, and sets their states.
func (r *round) publish(ctx context.Context, rows []*row) {
	r.startBy = time.Now().Add(startWithin)
	ctx, cancel := r.untilDelivered(ctx)
	defer cancel()
	// Each shard has its own window, so that one that is down does not hold up the others.
	shards := map[uint32][]chain{}
	for _, c := range chainsOf(rows) {
		shards[c[0].shard] = append(shards[c[0].shard], c)
	}
	var senders sync.WaitGroup
	for _, chains := range shards {
		senders.Go(func() { r.send(ctx, chains, initialWindow/len(shards)) })
	}
	senders.Wait()
}

// untilDelivered returns a context that ends when the round's publishes are due.
func (r *round) untilDelivered(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithDeadline(ctx, r.startBy.Add(deliveryTimeout))
}

func chainsOf(rows []*row) (chains []chain) {
	byKey := map[uint64]int{}
	for _, r := range rows {
		if r.state != waiting {
			continue
		}
		if i, seen := byKey[r.key]; seen && r.key != noKey {
			chains[i] = append(chains[i], r)
			continue
		}
		byKey[r.key] = len(chains)
		chains = append(chains, chain{r})
	}
	return chains
}

// send publishes the chains of one shard, with one row of each in flight.
//
// window bounds the bytes in flight, unless they are one row's. Without it, a slow link would get more than
// it can transfer within [deliveryTimeout]. Those records would be stored after the round has abandoned them,
// and would delay their own repetition in each later round. The window grows by the acknowledged bytes.
func (r *round) send(ctx context.Context, ready []chain, window int) {
	type flight struct {
		chain  chain
		result client.Future // outcome of the chain's first row
	}
	var flights []flight
	advance := func(c chain) {
		if c[0].state == waiting { // the key's later rows would overtake this one
			return
		}
		if len(c) > 1 {
			ready = append(ready, c[1:])
		}
	}
	for len(ready)+len(flights) > 0 {
		if len(ready) > 0 && (len(flights) == 0 || ready[0][0].size <= window) {
			c := ready[0]
			ready = ready[1:]
			if result, sent := r.start(ctx, c[0]); sent {
				flights = append(flights, flight{c, result})
				window -= c[0].size
			} else {
				advance(c)
			}
			continue
		}
		oldest := flights[0]
		if r.slots.mustYield(ctx, oldest.result.Done()) {
			for _, f := range flights {
				f.chain[0].inFlight = &f.result
			}
			return
		}
		flights = flights[1:]
		row := oldest.chain[0]
		_, err := oldest.result.Wait(ctx)
		row.conclude(err)
		window += row.size
		if row.state == acknowledged {
			window += row.size
		}
		advance(oldest.chain)
	}
}

// start begins to publish a row, unless it has expired or must wait for another round.
func (r *round) start(ctx context.Context, row *row) (_ client.Future, sent bool) {
	now := time.Now()
	rec, alive := row.recordAt(now)
	switch {
	case !alive:
		row.state = expired
	case r.lookupErr != nil:
		row.conclude(r.lookupErr)
	case now.After(r.startBy): // a relay that was frozen may have lost its lock by now
		row.late = true
	case ctx.Err() == nil && !r.stopping():
		return r.publisher.PublishAsync(ctx, rec), true
	}
	return client.Future{}, false
}

func (r *round) stopping() bool {
	select {
	case <-r.stop:
		return true
	default:
		return false
	}
}
