// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"

	"margay.dev/internal/brokerapi"
)

// CreateKafkaGroups asks the control plane for the cache of Kafka consumer groups.
func (a *Agent) CreateKafkaGroups(ctx context.Context) error {
	return a.anyInstance(func(in *instance) error {
		return a.call(ctx, in, brokerapi.KafkaGroupsPath, a.catalog.position(), struct{}{}, nil)
	})
}

// EnableKafkaTransactions asks the control plane to allow Kafka transactions.
func (a *Agent) EnableKafkaTransactions(ctx context.Context) error {
	return a.anyInstance(func(in *instance) error {
		return a.call(ctx, in, brokerapi.KafkaTransactionsPath, a.catalog.position(), struct{}{}, nil)
	})
}
