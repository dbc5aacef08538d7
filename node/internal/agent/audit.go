// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"

	"margay.dev/internal/audit"
	"margay.dev/wire/control"
)

// Spool holds a broker's audit entries, which must reach the control plane before a drain ends.
type Spool interface {
	Awaited() int
	SetDraining(draining bool)
}

// RecordAudit returns nil once an instance has committed the broker's audit entries.
func (a *Agent) RecordAudit(ctx context.Context, entries []control.AuditEntry) error {
	if len(a.instances()) == 0 { // anyInstance would report success
		return errors.New("no instance of the control plane is known")
	}
	return a.anyInstance(func(in *instance) error {
		return a.call(ctx, in, audit.Path, a.catalog.position(), entries, nil)
	})
}
