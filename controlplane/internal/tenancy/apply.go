// SPDX-License-Identifier: Apache-2.0

package tenancy

import (
	"context"

	"golang.org/x/sync/errgroup"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/logs"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// applyWorkers is how many logs are changed at once. Each change waits for the brokers.
const applyWorkers = 32

// DiffChanged returns the error for a manifest that needs other changes than were planned.
func DiffChanged() error {
	return code.New(code.Conflict, "the catalog %w: review the diff again", catalog.ErrVersion)
}

// ApplyOptions qualify a call of [Service.Apply].
type ApplyOptions struct {
	Tenant   string // if set, the only tenant that the manifest may name
	Operator bool   // allows new tenants, and changes to their quotas and providers
	DryRun   bool
	MoveKeys bool // allows more shards for existing streams and queues
	// Planned holds the changes of a dry run, which the caller has checked for omissions and losses. Any other
	// change is a conflict. Some may have been made meanwhile, as when replicas apply one manifest together.
	Planned []control.DiffEntry
}

// Apply creates and updates the resources of a manifest, but not its groups and schedules. It validates
// all of them first. It then commits everything but the logs at once, and each log separately.
func (s *Service) Apply(ctx context.Context, m *control.Manifest, o ApplyOptions) (control.Diff, error) {
	if !o.DryRun {
		if err := s.admitTiered(ctx, m, o.Tenant); err != nil {
			return control.Diff{}, err
		}
	}
	p, err := s.commitPlan(ctx, m, o)
	if err != nil {
		return control.Diff{}, err
	}
	workers, running := errgroup.WithContext(ctx)
	workers.SetLimit(applyWorkers)
	for _, step := range p.steps {
		if step.run != nil && !o.DryRun {
			workers.Go(func() error { return step.run(store.WithIntent(running, &store.Intent{Entry: step.auditEntry(ctx)})) })
		}
	}
	if err := workers.Wait(); err != nil {
		s.Logger.Warn("a manifest was applied in part", "error", err)
		cause := code.From(logs.Coded(err)).Code
		return control.Diff{}, code.New(cause, "the manifest was applied in part: apply it again").WithClass(code.ClassUnknown)
	}
	if len(p.steps) > 0 && !o.DryRun {
		s.awaitBrokers(ctx)
	}
	return p.diff(), nil
}

// commitPlan validates a manifest, and commits everything but its logs.
func (s *Service) commitPlan(ctx context.Context, m *control.Manifest, o ApplyOptions) (*plan, error) {
	var p *plan
	err := s.Store.Transact(ctx, func(tx *store.Tx) error {
		p = &plan{service: s, state: tx.State, options: o, seen: map[string]bool{}}
		if err := p.addManifest(m); err != nil {
			return err
		}
		if !o.DryRun && !p.isWithin(o.Planned) {
			return DiffChanged()
		}
		if o.DryRun || len(p.steps) == 0 {
			return nil
		}
		// A log's own step would be refused too, but its failure counts as a manifest that was applied in part.
		if err := tx.CheckWritable(); err != nil {
			return err
		}
		for _, step := range p.steps {
			if step.write != nil {
				step.write(tx)
				tx.Audit(step.auditEntry(ctx))
			}
		}
		return nil
	})
	return p, err
}

// admitTiered checks the store if the manifest enables tiering. The log's own step would do so too, but
// only after the manifest was applied in part. A manifest that names a forbidden tenant is refused later.
func (s *Service) admitTiered(ctx context.Context, m *control.Manifest, only string) error {
	for _, t := range m.Tenants {
		for _, n := range t.Namespaces {
			for _, l := range n.Streams {
				if l.Tiered == nil || !*l.Tiered || (only != "" && t.Name != only) {
					continue
				}
				if err := s.Logs.AdmitTiered(ctx, catalog.Name{Tenant: t.Name, Namespace: n.Name, Name: l.Name}); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (s *step) auditEntry(ctx context.Context) (e control.AuditEntry) {
	if request := store.IntentOf(ctx); request != nil {
		e = request.Entry
	}
	e.Action, e.Resource, e.Tenant, e.Result = s.Action+"-"+s.Kind, s.Name, s.tenant(), control.AuditOK
	return e
}
