// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/danielgtaylor/huma/v2"
	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/internal/narrow"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// KafkaTransactions is the part of [KafkaGroups] that reaches the transactions of Kafka producers.
type KafkaTransactions interface {
	// Transactions returns the unfinished ones, oldest first and without their age. If it also returns
	// an error, some are missing.
	Transactions(ctx context.Context, match func(tenant, namespace string) bool) ([]control.KafkaTransaction, error)
	AbortTransaction(ctx context.Context, tenant, namespace, id string) error
}

// kafkaAbortInput has the id in its body, because a browser would resolve an id such as ".." in a path.
type kafkaAbortInput struct {
	NamespaceInput
	Body control.KafkaAbort
}

// transactionActions returns the actions that give access to a namespace's transactions. A Kafka client
// that may produce all keys of any topic there can describe and fence every id too.
func transactionActions() []token.Action {
	return []token.Action{token.Publish, token.Write, token.Manage}
}

func (k kafkaRoutes) registerTransactions() {
	const path = "/kafka-transactions"
	op := func(id, method, path, summary string, permission map[string]any) huma.Operation {
		return huma.Operation{
			OperationID: id, Method: method, Path: path, Summary: summary, Tags: []string{"kafka-transactions"}, Metadata: permission,
		}
	}
	register(k.API, op("find-kafka-transactions", http.MethodGet, "/v1"+path,
		"List the unfinished Kafka transactions of all namespaces that the token may produce in", anyToken()),
		func(ctx context.Context, in *PageInput) (*payload[control.KafkaTransactionPage], error) {
			claims := claimsOf(ctx)
			return k.listTransactions(ctx, *in, func(tenant, namespace string) bool {
				return narrow.AllowsSomeWholeLog(claims, tenant, namespace, transactionActions()...)
			})
		})
	register(k.API, op("list-kafka-transactions", http.MethodGet, namespacePath+path,
		"List the unfinished Kafka transactions with their age", onLog(transactionActions()...)),
		func(ctx context.Context, in *listInput) (*payload[control.KafkaTransactionPage], error) {
			return k.listTransactions(ctx, in.PageInput, func(tenant, namespace string) bool {
				return tenant == in.Tenant && namespace == in.Namespace
			})
		})
	register(k.API, op("abort-kafka-transaction", http.MethodPost, namespacePath+path+"/abort",
		"Abort an open Kafka transaction, and fence its producer", onLog(transactionActions()...)), k.abortTransaction)
}

// transactions returns the unfinished transactions of the matching namespaces, oldest first.
func (k kafkaRoutes) transactions(ctx context.Context, match func(tenant, namespace string) bool) (all []control.KafkaTransaction, complete bool) {
	if !k.inUse(ctx) {
		return nil, true
	}
	err := k.with(ctx, func(ctx context.Context, transactions KafkaGroups) (err error) {
		all, err = transactions.Transactions(ctx, match)
		complete = err == nil
		return nil
	})
	now := k.cfg.Wall()
	for i := range all {
		all[i].AgeSeconds = max(now.Sub(all[i].Started).Seconds(), 0) // the coordinator's clock may be ahead
	}
	return all, complete && err == nil
}

func (k kafkaRoutes) listTransactions(ctx context.Context, in PageInput, match func(tenant, namespace string) bool) (*payload[control.KafkaTransactionPage], error) {
	all, complete := k.transactions(ctx, match)
	page, err := pageOf(all, in, transactionKey)
	if err != nil {
		return nil, err
	}
	for i := range page.Items {
		hideParticipants(&page.Items[i], claimsOf(ctx))
	}
	return &payload[control.KafkaTransactionPage]{Body: control.KafkaTransactionPage{Matches: page, Incomplete: !complete}}, nil
}

// hideParticipants removes the topics and groups that the caller may not see.
func hideParticipants(t *control.KafkaTransaction, claims *token.Claims) {
	t.Topics = slices.DeleteFunc(t.Topics, func(topic control.KafkaTransactionTopic) bool {
		return !allowsWholeLog(claims, control.FullName(t.Tenant, t.Namespace, topic.Log), transactionActions()...)
	})
	if !narrow.AllowsSomeWholeLog(claims, t.Tenant, t.Namespace, token.Subscribe, token.Manage) {
		t.Groups = []string{}
	}
}

func (k kafkaRoutes) abortTransaction(ctx context.Context, in *kafkaAbortInput) (*struct{}, error) {
	of(ctx).intent.Entry.Resource += fmt.Sprintf("/%.400s", url.PathEscape(in.Body.ID))
	if !k.inUse(ctx) {
		return nil, code.New(code.NotFound, "there is no transactional id %q in %s/%s", in.Body.ID, in.Tenant, in.Namespace)
	}
	return nil, k.with(ctx, func(ctx context.Context, transactions KafkaGroups) error {
		return transactions.AbortTransaction(ctx, in.Tenant, in.Namespace, in.Body.ID)
	})
}

// collectTransactions has no label for the id, because some clients use a new one for every transaction.
func (m kafkaMetrics) collectTransactions(ctx context.Context, to chan<- prometheus.Metric) {
	all, complete := m.transactions(ctx, func(_, _ string) bool { return true })
	gauge := func(name, help string, value float64) {
		to <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, nil), prometheus.GaugeValue, value)
	}
	oldest := 0.0
	if len(all) > 0 {
		oldest = all[0].AgeSeconds
	}
	gauge("margay_kafka_transactions", "Kafka transactions that are open, committing or aborting.", float64(len(all)))
	gauge("margay_kafka_transactions_oldest_seconds", "Age of the oldest of those transactions, or 0.", oldest)
	gauge("margay_kafka_transactions_complete", "1 if every coordinator responded. Otherwise transactions may be missing.",
		map[bool]float64{true: 1}[complete])
}
