// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/control"
)

func kafkaGroupsName() (n catalog.Name) {
	n.Tenant, n.Namespace, n.Name, _ = control.SplitName(control.KafkaGroupsLog, "", "") // never fails
	return n
}

// createKafkaGroups serves a broker whose Kafka listener needs the cache of consumer groups.
func (c *Coordinator) createKafkaGroups(ctx context.Context, from caller, _ struct{}) (struct{}, error) {
	err := c.admit(ctx, from, func(*store.State) {})
	if err == nil {
		err = c.Logs().CreateKafkaGroups(ctx)
	}
	return struct{}{}, err
}

// replicateKafkaGroups gives the cache of consumer groups the default number of replicas once the
// cluster has enough brokers. Operators cannot change the settings of a system log.
func (c *Coordinator) replicateKafkaGroups(ctx context.Context) error {
	lacking := func(st *store.State) (control.Log, bool) {
		l, exists := st.Logs[st.Names[kafkaGroupsName()]]
		return l.Log, exists && l.Replicas < control.DefaultReplicas && accepting(st) >= control.DefaultReplicas
	}
	var due bool
	if c.store.Cached(func(st *store.State) { _, due = lacking(st) }); !due {
		return nil
	}
	return c.store.Transact(ctx, func(tx *store.Tx) error {
		if l, due := lacking(tx.State); due {
			setReplicas(tx, l, control.DefaultReplicas)
		}
		return nil
	})
}

func setReplicas(tx *store.Tx, l control.Log, replicas int) {
	l.Replicas = replicas
	tx.ChangeLog(l)
}
