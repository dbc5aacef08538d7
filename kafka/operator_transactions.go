// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"context"
	"slices"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/kafka/internal/group"
	"margay.dev/kafka/internal/groupstore"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/txn"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Transactions returns the unfinished transactions of the namespaces that match accepts, oldest first and
// without their age. If it also returns an error, some are missing.
func (o *Operator) Transactions(ctx context.Context, match func(tenant, namespace string) bool) ([]control.KafkaTransaction, error) {
	all, err := onEachShard(ctx, o, func(store groupstore.Store, shard uint32) ([]control.KafkaTransaction, error) {
		names, err := store.Unfinished(ctx, shard, "", "")
		if err != nil {
			return nil, err
		}
		return readTransactions(ctx, store, slices.DeleteFunc(names, func(n groupstore.Name) bool { return !match(n.Tenant, n.Namespace) }))
	})
	slices.SortFunc(all, func(a, b control.KafkaTransaction) int {
		return cmp.Or(a.Started.Compare(b.Started), cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.ID, b.ID))
	})
	return all, err
}

func readTransactions(ctx context.Context, store groupstore.Store, names []groupstore.Name) (all []control.KafkaTransaction, err error) {
	type result struct {
		groupstore.Transactional
		err error
	}
	results := protocol.ForEachGroup(names, func(n groupstore.Name) (r result) {
		r.Transactional, r.err = store.Transactional(ctx, n)
		return r
	})
	for _, r := range results {
		switch {
		case r.err != nil:
			err = r.err
		case r.Record != nil && r.Record.Transaction.Unfinished(): // otherwise it has finished meanwhile
			all = append(all, describeTransaction(r.Name, r.Record))
		}
	}
	return all, err
}

func describeTransaction(n groupstore.Name, r *txn.Record) control.KafkaTransaction {
	doc := control.KafkaTransaction{
		Tenant: n.Tenant, Namespace: n.Namespace, ID: n.Group, State: control.KafkaTransactionOpen,
		Started: r.Transaction.Started.UTC(), TimeoutSeconds: r.Timeout.Seconds(),
		Topics: []control.KafkaTransactionTopic{}, Groups: []string{},
	}
	switch r.Transaction.State {
	case txn.Committing:
		doc.State = control.KafkaTransactionCommitting
	case txn.Aborting:
		doc.State = control.KafkaTransactionAborting
	default:
	}
	shards := map[string]int{}
	for _, p := range r.Transaction.Participants {
		if p.Group != "" {
			doc.Groups = append(doc.Groups, p.Group)
		} else {
			shards[p.Topic]++
		}
	}
	for topicName, count := range shards {
		doc.Topics = append(doc.Topics, control.KafkaTransactionTopic{Log: catalog.StoredName(topicName), Topic: topicName, Shards: count})
	}
	slices.SortFunc(doc.Topics, func(a, b control.KafkaTransactionTopic) int { return cmp.Compare(a.Log, b.Log) })
	slices.Sort(doc.Groups)
	return doc
}

// AbortTransaction aborts an id's open transaction and fences its producer. If the id has none, it fails
// with code.Conflict, and if the id is unknown, with code.NotFound.
func (o *Operator) AbortTransaction(ctx context.Context, tenant, namespace, id string) error {
	if !group.ValidName(id) {
		return code.New(code.BadRequest, "a transactional id has 1 to %d bytes of UTF-8", group.MaxName)
	}
	store, err := o.store(ctx)
	if err != nil {
		return err
	}
	return store.AbortTransaction(ctx, groupstore.Name{Tenant: tenant, Namespace: namespace, Group: id})
}
