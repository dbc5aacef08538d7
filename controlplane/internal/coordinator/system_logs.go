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

// underReplicatedSystemLogs returns the system logs that are due to get more replicas, because the cluster
// has enough brokers. Operators cannot change their settings.
func underReplicatedSystemLogs(st *store.State) (logs []control.Log) {
	for _, name := range systemLogs() {
		l, exists := st.Logs[st.Names[name]]
		if exists && l.Replicas < control.DefaultReplicas && accepting(st) >= control.DefaultReplicas {
			logs = append(logs, l.Log)
		}
	}
	return logs
}

func setReplicas(tx *store.Tx, l control.Log, replicas int) {
	l.Replicas = replicas
	tx.ChangeLog(l)
}

// EnableTransactions permanently sets [brokerapi.Snapshot.Transactions].
func (c *Coordinator) EnableTransactions(ctx context.Context) error {
	return c.store.Transact(ctx, func(tx *store.Tx) error {
		tx.EnableTransactions()
		return nil
	})
}
