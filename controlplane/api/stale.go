// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"sync/atomic"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// refreshPause is the least time between two shared queries of the catalog.
const refreshPause = 50 * time.Millisecond

// confirm calls accept, which judges a credential by the cached catalog. Another instance may have
// just created the key, provider or role, so a refusal stands only if the catalog is current. If that
// cannot be established, confirm returns [code.Unavailable], and the client asks another instance.
//
// Callers without a credential must not put load on the database. If an address has had many refusals,
// its callers therefore share their queries. Skipping the query would refuse a new key from there.
func (a *API) confirm(ctx context.Context, accept func() bool) error {
	if a.cfg.Tenancy == nil {
		accept()
		return nil
	}
	catalog, address := a.cfg.Tenancy.Store, of(ctx).address
	head := catalog.Head()
	if accept() {
		return nil
	}
	var err error
	if catalog.Shared() && a.refusals.wait(address, a.cfg.Wall()) > 0 {
		err = a.refreshes.share(ctx, catalog.Refresh)
	} else {
		err = catalog.Refresh(ctx)
	}
	if err != nil { // the instance's health check logs the cause
		return code.New(code.Unavailable, "this instance does not know the credential, and cannot reach the catalog to check it")
	}
	if catalog.Head() == head || a.cfg.Issuer.Reload(ctx) != nil || !accept() {
		a.refusals.take(address, a.cfg.Wall())
	}
	return nil
}

// pacedRefreshes runs at most one refresh per refreshPause for any number of callers.
type pacedRefreshes struct {
	begun atomic.Uint64 // counts the refreshes
	turn  chan struct{} // a lock; guards the fields below

	latest  uint64 // the number of the latest refresh that has a result
	result  error
	endedAt time.Time
}

func newPacedRefreshes() *pacedRefreshes { return &pacedRefreshes{turn: make(chan struct{}, 1)} }

// share returns the result of a refresh that began after the call. An earlier one may have missed a commit.
func (p *pacedRefreshes) share(ctx context.Context, refresh func(context.Context) error) error {
	before := p.begun.Load()
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if p.latest > before {
		return p.result
	}
	if !wait.Sleep(ctx, time.Until(p.endedAt.Add(refreshPause))) {
		return ctx.Err()
	}
	number := p.begun.Add(1)
	err := refresh(ctx)
	p.endedAt = time.Now()
	if ctx.Err() == nil { // one caller's cancellation must not fail the others
		p.latest, p.result = number, err
	}
	return err
}
