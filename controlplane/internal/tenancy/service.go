// SPDX-License-Identifier: Apache-2.0

// Package tenancy manages tenants, namespaces, credentials, quotas and the audit log in a catalog.
// It validates requests; the caller has checked the permission.
//
// A tenant's roles and keys can grant nothing outside that tenant, so its administrators cannot
// widen their own access. The exception is the default tenant, which only operators administer.
package tenancy

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/logs"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// Buffered records are stored, and expired ones deleted, upkeepDelay after any activity. Without
// activity the interval doubles, up to maxIdle.
const (
	upkeepDelay = 5 * time.Second
	maxIdle     = 12 * time.Hour
)

// Service is safe for concurrent use. Only AwaitBrokers, BrokerTime and Node are optional.
type Service struct {
	Store  *store.Store
	Issuer *identity.Issuer
	Logs   *logs.Service
	Wall   func() time.Time
	Logger *slog.Logger
	// AwaitBrokers waits, for a bounded time, until the brokers have applied a catalog version.
	AwaitBrokers func(ctx context.Context, version uint64)
	// BrokerTime returns a time that the brokers have reached, or zero. Nothing is deleted for its
	// age unless it is old by this time too, so that a wrong Wall deletes nothing.
	BrokerTime func() time.Time
	// Node is the name of the node that this service runs in.
	Node string

	backlog   backlog
	idTokens  identity.IDTokens
	elsewhere sync.Map // the ids of the nodes' keys that were used from another host
}

// Condition is a request's precondition. It returns an error if the request must not proceed on a
// resource with this entity tag.
type Condition func(etag string) error

// Run stores buffered records and deletes expired ones until ctx ends.
func (s *Service) Run(ctx context.Context) {
	active := time.Now()
	for failing := false; ; {
		if !wait.Sleep(ctx, upkeepDelay) {
			if !failing { // an unreachable database must not delay the shutdown
				_ = s.Flush(context.WithoutCancel(ctx)) // there is no later attempt
			}
			return
		}
		changed := s.Store.Changed()
		err := s.Upkeep(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			s.Logger.Warn("cannot update the audit log; retrying", "error", err)
		}
		if failing = err != nil; failing {
			continue
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-s.backlog.notEmpty():
		case <-time.After(min(time.Since(active), maxIdle)):
			continue
		}
		active = time.Now()
	}
}

// Upkeep does one round of [Service.Run].
func (s *Service) Upkeep(ctx context.Context) error {
	if err := s.Flush(ctx); err != nil {
		return err
	}
	now := s.Wall()
	if s.BrokerTime != nil {
		if confirmed := s.BrokerTime(); confirmed.Before(now) {
			now = confirmed
		}
	}
	err := s.Store.Transact(ctx, func(tx *store.Tx) error {
		tx.TrimAudit(now)
		tx.TrimRevocations(now)
		retireSigningKeys(tx, now)
		return nil
	})
	if err != nil {
		return err
	}
	return s.Issuer.Reload(ctx)
}

// change runs a transaction. If it affects what brokers enforce, change waits for them.
func (s *Service) change(ctx context.Context, f func(*store.Tx) error) error {
	before := s.Store.Access()
	err := s.Store.Transact(ctx, f)
	if err == nil && s.Store.Access() != before {
		s.awaitBrokers(ctx)
	}
	return err
}

func (s *Service) awaitBrokers(ctx context.Context) {
	if s.AwaitBrokers != nil {
		s.AwaitBrokers(ctx, s.Store.Head().Version)
	}
}

func invalid(format string, args ...any) error { return code.New(code.BadRequest, format, args...) }

func checkName(kind, name string) error {
	if !control.ValidName(name) {
		return invalid("%s %.100q is not a valid name: %s", kind, name, control.NameRule)
	}
	return nil
}

func notFound(kind, name string) error {
	return code.New(code.NotFound, "%s %.200q does not exist", kind, name)
}

// requireTenant returns an error unless the tenant exists or is empty.
func requireTenant(st *store.State, tenant string) error {
	if tenant != "" && !st.Tenants.Has("", tenant) {
		return notFound("tenant", tenant)
	}
	return nil
}
