// SPDX-License-Identifier: Apache-2.0

package tiercheck

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"margay.dev/internal/brokerapi"
)

// PruneFunc carries out an order within [brokerapi.PruneTimeout].
type PruneFunc func(context.Context, brokerapi.PruneOrder) (brokerapi.PruneResult, error)

// Pruner takes the orders to prune the store, and passes the others to a [Checker]. A prune takes long, and
// must not delay the checks. It is safe for concurrent use.
type Pruner struct {
	checker *Checker
	prune   PruneFunc
	orders  chan submission

	mu        sync.Mutex
	submitted []string               // ids of the latest orders
	results   []brokerapi.TierResult // results of the latest orders; the slice is replaced, never modified
	lastEnded time.Time
}

// NewPruner returns a pruner, without any I/O.
func NewPruner(checker *Checker, prune PruneFunc) *Pruner {
	// Unbuffered: a removal must not wait in a queue while the decision behind it grows old.
	return &Pruner{checker: checker, prune: prune, orders: make(chan submission)}
}

// Run carries out submitted orders, until ctx ends.
func (p *Pruner) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case order := <-p.orders:
			result := p.Prune(ctx, order.TierOrder)
			p.mu.Lock()
			p.results, p.lastEnded = appendLatest(p.results, result), time.Now()
			p.mu.Unlock()
			order.done()
		}
	}
}

// Prune carries out an order that has [brokerapi.TierOrder.Prune].
func (p *Pruner) Prune(ctx context.Context, order brokerapi.TierOrder) brokerapi.TierResult {
	result, err := p.prune(ctx, *order.Prune)
	switch {
	case errors.Is(err, context.DeadlineExceeded) && len(order.Prune.Logs) == 0:
		return brokerapi.TierResult{ID: order.ID, Problem: err.Error() + "; if the store is large, name the logs that `margay status` reports"}
	case err != nil:
		return brokerapi.TierResult{ID: order.ID, Problem: err.Error()}
	}
	return brokerapi.TierResult{ID: order.ID, Prune: &result}
}

// Submit is like [Checker.Submit].
func (p *Pruner) Submit(order brokerapi.TierOrder, done func()) {
	if order.Prune == nil {
		p.checker.Submit(order, done)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.Contains(p.submitted, order.ID) {
		return
	}
	select {
	case p.orders <- submission{order, done}:
		p.submitted = appendLatest(p.submitted, order.ID)
	default: // the next heartbeat brings it again
	}
}

// Report adds the results of recent prunes to [Checker.Report].
func (p *Pruner) Report() *brokerapi.TierReport {
	report := *p.checker.Report()
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.lastEnded) > 2*brokerapi.PruneTimeout { // they are large, and no request still waits for them
		p.results = nil
	}
	report.Results = slices.Concat(report.Results, p.results)
	return &report
}
