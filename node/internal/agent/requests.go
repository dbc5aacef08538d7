// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"

	"margay.dev/internal/audit"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// Spool holds a broker's audit entries, which must reach the control plane before a drain ends.
type Spool interface {
	Awaited() int
	SetDraining(draining bool)
}

// RecordAudit returns nil once an instance has committed the broker's audit entries.
func (a *Agent) RecordAudit(ctx context.Context, entries []control.AuditEntry) error {
	if len(a.instances()) == 0 { // callAny would report success
		return errors.New("no instance of the control plane is known")
	}
	return a.callAny(ctx, audit.Path, entries, nil)
}

// CreateKafkaGroups asks the control plane for the cache of Kafka consumer groups.
func (a *Agent) CreateKafkaGroups(ctx context.Context) error {
	return a.callAny(ctx, brokerapi.KafkaGroupsPath, struct{}{}, nil)
}

// EnableKafkaTransactions asks the control plane to allow Kafka transactions.
func (a *Agent) EnableKafkaTransactions(ctx context.Context) error {
	return a.callAny(ctx, brokerapi.KafkaTransactionsPath, struct{}{}, nil)
}

// CreateSchemas asks the control plane for the cache of the schema registry.
func (a *Agent) CreateSchemas(ctx context.Context) error {
	return a.callAny(ctx, brokerapi.SchemasPath, struct{}{}, nil)
}
