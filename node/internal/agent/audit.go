// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"

	"margay.dev/internal/audit"
	"margay.dev/wire/control"
)

// Outbox holds a broker's audit entries, which must reach the control plane before a drain ends.
type Outbox interface {
	Awaited() int
	SetDraining(draining bool)
}

// statusError is a response that has no problem document.
type statusError int

func (e statusError) Error() string { return fmt.Sprint(int(e), " ", http.StatusText(int(e))) }

// RecordAudit returns nil once an instance has committed the broker's audit entries.
func (a *Agent) RecordAudit(ctx context.Context, entries []control.AuditEntry) error {
	responding, err := a.probeAuditRoute(ctx)
	if err != nil {
		return err
	}
	return a.anyInstance(func(in *instance) error {
		if err := responding[in]; err != nil {
			return err
		}
		return a.call(ctx, in, audit.Path, a.catalog.position(), entries, nil)
	})
}

// probeAuditRoute sends an empty list to each instance, and returns their errors. It fails if one runs release
// 0.11 or earlier, which would count the entries as changes to the catalog, and trim real changes for them. An
// instance that is down trims nothing, and must not hold back the entries.
func (a *Agent) probeAuditRoute(ctx context.Context) (map[*instance]error, error) {
	instances := a.instances()
	if len(instances) == 0 { // anyInstance would report success
		return nil, errors.New("no instance of the control plane is known")
	}
	errs := make([]error, len(instances))
	var probes sync.WaitGroup
	for i, in := range instances {
		probes.Go(func() { errs[i] = a.call(ctx, in, audit.Path, a.catalog.position(), []control.AuditEntry{}, nil) })
	}
	probes.Wait()
	byInstance := map[*instance]error{}
	for i, in := range instances {
		if errors.Is(errs[i], statusError(http.StatusNotFound)) {
			return nil, fmt.Errorf("the control plane at %s runs an earlier release: upgrade it", in.url)
		}
		byInstance[in] = errs[i]
	}
	return byInstance, nil
}
