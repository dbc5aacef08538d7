// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Values of [KafkaTransaction.State].
const (
	KafkaTransactionOpen       = "open"
	KafkaTransactionCommitting = "committing"
	KafkaTransactionAborting   = "aborting"
)

// KafkaTransaction is a transaction of a Kafka producer that has not finished.
type KafkaTransaction struct {
	Tenant         string    `json:"tenant"`
	Namespace      string    `json:"namespace"`
	ID             string    `json:"id" doc:"The producer's transactional.id"`
	State          string    `json:"state" enum:"open,committing,aborting" doc:"Only an open transaction can be aborted; the others are decided"`
	Started        time.Time `json:"started" doc:"By the coordinator's clock"`
	AgeSeconds     float64   `json:"age_seconds"`
	TimeoutSeconds float64   `json:"timeout_seconds" doc:"The producer's transaction.timeout.ms. It starts again if the coordinator moves"`

	Topics []KafkaTransactionTopic `json:"topics" doc:"In order of log; only logs on which the token grants publish, write or manage"`
	Groups []string                `json:"groups" doc:"Groups whose offsets it commits; empty unless the token may list the namespace's groups"`
}

// KafkaTransactionTopic is a log that a [KafkaTransaction] writes to.
type KafkaTransactionTopic struct {
	Log    string `json:"log" doc:"Name within the namespace"`
	Topic  string `json:"topic" doc:"The log's name for Kafka clients"`
	Shards int    `json:"shards" doc:"Number of its shards in the transaction"`
}

// KafkaTransactionPage is one page of unfinished Kafka transactions, oldest first.
type KafkaTransactionPage struct {
	Matches[KafkaTransaction]
	Incomplete bool `json:"incomplete,omitempty" doc:"Whether transactions may be missing, because their coordinator did not respond"`
}

// KafkaAbort names the transaction to abort.
type KafkaAbort struct {
	ID string `json:"id" doc:"The producer's transactional.id" minLength:"1" maxLength:"255"`
}

func kafkaTransactionsPath(tenant, namespace string) string {
	return tenantPath(tenant) + "/namespaces" + pathLevel(namespace) + "/kafka-transactions"
}

// KafkaTransactions returns the unfinished Kafka transactions of a namespace, oldest first. If incomplete
// is true, some may be missing.
func (c *Client) KafkaTransactions(ctx context.Context, tenant, namespace string) (all []KafkaTransaction, incomplete bool, err error) {
	path := kafkaTransactionsPath(tenant, namespace) + "?limit=1000&cursor="
	for cursor := ""; ; {
		var p KafkaTransactionPage
		if err := c.do(ctx, http.MethodGet, path+url.QueryEscape(cursor), "", nil, &p); err != nil {
			return nil, false, err
		}
		all, incomplete = append(all, p.Items...), incomplete || p.Incomplete
		if cursor = p.Next; cursor == "" {
			return all, incomplete, nil
		}
	}
}

// AbortKafkaTransaction aborts the open transaction of a transactional id, and fences its producer. If
// the id has no open transaction, it fails with code.Conflict, and if the id is unknown, with code.NotFound.
func (c *Client) AbortKafkaTransaction(ctx context.Context, tenant, namespace, id string) error {
	return c.do(ctx, http.MethodPost, kafkaTransactionsPath(tenant, namespace)+"/abort", "", KafkaAbort{id}, nil)
}
