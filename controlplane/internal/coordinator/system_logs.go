// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

func systemLogName(full string) (n catalog.Name) {
	n.Tenant, n.Namespace, n.Name, _ = control.SplitName(full, "", "") // never fails
	return n
}

func systemLogs() []catalog.Name {
	return []catalog.Name{systemLogName(control.KafkaGroupsLog), systemLogName(control.SchemasLog)}
}

// createKafkaGroups serves a broker whose Kafka listener needs the cache of consumer groups.
func (c *Coordinator) createKafkaGroups(ctx context.Context, from caller, _ struct{}) (struct{}, error) {
	err := c.admit(ctx, from, func(*store.State) {})
	if err == nil {
		err = c.Logs().CreateKafkaGroups(ctx)
	}
	return struct{}{}, err
}

// createSchemas serves a broker whose schema registry needs its cache.
func (c *Coordinator) createSchemas(ctx context.Context, from caller, _ struct{}) (struct{}, error) {
	err := c.admit(ctx, from, func(*store.State) {})
	if err == nil {
		err = c.Logs().CreateSchemas(ctx)
	}
	return struct{}{}, err
}

// replicateSystemLogs gives the system logs the default number of replicas once the cluster has enough
// brokers. Operators cannot change their settings.
func (c *Coordinator) replicateSystemLogs(ctx context.Context) error {
	lacking := func(st *store.State) (logs []control.Log) {
		for _, name := range systemLogs() {
			l, exists := st.Logs[st.Names[name]]
			if exists && l.Replicas < control.DefaultReplicas && accepting(st) >= control.DefaultReplicas {
				logs = append(logs, l.Log)
			}
		}
		return logs
	}
	var due bool
	if c.store.Cached(func(st *store.State) { due = len(lacking(st)) > 0 }); !due {
		return nil
	}
	return c.store.Transact(ctx, func(tx *store.Tx) error {
		for _, l := range lacking(tx.State) {
			setReplicas(tx, l, control.DefaultReplicas)
		}
		return nil
	})
}

func setReplicas(tx *store.Tx, l control.Log, replicas int) {
	l.Replicas = replicas
	tx.ChangeLog(l)
}

// enableTransactions serves a broker whose Kafka listener has been asked for the cluster's first transaction.
func (c *Coordinator) enableTransactions(ctx context.Context, from caller, _ struct{}) (struct{}, error) {
	err := c.admit(ctx, from, func(*store.State) {})
	if err == nil {
		err = c.EnableTransactions(ctx)
	}
	return struct{}{}, err
}

// EnableTransactions permanently sets [brokerapi.Snapshot.Transactions].
func (c *Coordinator) EnableTransactions(ctx context.Context) error {
	return c.store.Transact(ctx, func(tx *store.Tx) error {
		tx.EnableTransactions()
		return nil
	})
}
