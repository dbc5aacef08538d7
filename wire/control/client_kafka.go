// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Values of [KafkaGroup.State].
const (
	KafkaGroupEmpty       = "empty"
	KafkaGroupRebalancing = "rebalancing"
	KafkaGroupStable      = "stable"
)

// Values of [KafkaGroup.Protocol].
const (
	KafkaProtocolClassic  = "classic"
	KafkaProtocolConsumer = "consumer"
	KafkaProtocolShare    = "share"
)

// KafkaGroup is a consumer group or a share group of Kafka clients.
type KafkaGroup struct {
	Tenant       string        `json:"tenant"`
	Namespace    string        `json:"namespace"`
	Name         string        `json:"name"`
	State        string        `json:"state" enum:"empty,rebalancing,stable"`
	Protocol     string        `json:"protocol,omitempty" enum:"classic,consumer,share" doc:"The group.protocol of its current or last members; share for a share group"`
	ProtocolType string        `json:"protocol_type" doc:"consumer, or another protocol such as connect; empty if the group only commits"`
	Generation   int32         `json:"generation" doc:"Number of the last completed rebalance; with the consumer protocol, the group's epoch"`
	Lag          int64         `json:"lag" doc:"Sum over the offsets"`
	Incomplete   bool          `json:"incomplete,omitempty" doc:"Whether the lag of some shards is unknown, because they did not respond"`
	Members      []KafkaMember `json:"members" doc:"With the classic protocol, as of the last completed rebalance"`
	Offsets      []KafkaOffset `json:"offsets" doc:"In order of log and shard; only logs on which the token grants subscribe or manage"`

	Unassigned      []KafkaOffset `json:"unassigned,omitempty" doc:"The other shards of the logs in offsets, which have neither a commit nor a member"`
	Uncommitted     int64         `json:"uncommitted,omitempty" doc:"Retained offsets in the shards without a commit, which lag does not include"`
	LagIsLowerBound bool          `json:"lag_is_lower_bound,omitempty" doc:"Whether the group may have more than lag to read, because it is incomplete or has uncommitted offsets"`

	MembersHidden bool     `json:"members_hidden,omitempty" doc:"Whether members is left empty, because the token lacks a grant on some of the group's logs"`
	Resettable    []string `json:"resettable,omitempty" doc:"The topics in offsets that the token may reset"`
	Deletable     bool     `json:"deletable,omitempty" doc:"Whether the token may delete the group"`

	QueueGroup string `json:"queue_group,omitempty" doc:"Only for a share group: the name of its group in each of its logs. Offsets then has the lowest unsettled offsets and the backlog of those, if the token grants consume or manage"`
}

// KafkaMember is one client in a [KafkaGroup].
type KafkaMember struct {
	ID         string `json:"id"`
	InstanceID string `json:"instance_id,omitempty" doc:"The group.instance.id of a static member"`
	ClientID   string `json:"client_id"`
	Host       string `json:"host"`
}

// KafkaOffset is the position of a [KafkaGroup] in one shard.
type KafkaOffset struct {
	Log     string    `json:"log" doc:"Name within the namespace"`
	Topic   string    `json:"topic" doc:"The log's name for Kafka clients"`
	Shard   uint32    `json:"shard"`
	Offset  *int64    `json:"offset,omitempty" doc:"Committed offset of the next record to read; absent before the first commit"`
	Latest  *int64    `json:"latest,omitempty" doc:"Offset after the shard's last record; absent if the shard did not respond"`
	Lag     *int64    `json:"lag,omitempty" doc:"Retained offsets from offset to latest, without those that a restore has skipped; absent if either is"`
	Member  string    `json:"member,omitempty" doc:"Id of the member that the shard is assigned to"`
	Updated time.Time `json:"updated,omitzero" doc:"Time of the commit"`

	Uncommitted int64 `json:"uncommitted,omitempty" doc:"Before the first commit, the shard's retained offsets. The client's auto.offset.reset decides whether it reads them"`

	SkippedOffsets int64 `json:"skipped_offsets,omitempty" doc:"Offsets before offset that a restore, a repair or an import has left empty. Subtract them to count the records between two commits"`
}

// KafkaGroupPage is one page of a namespace's Kafka groups, in order of name.
type KafkaGroupPage struct {
	Matches[KafkaGroup]
	Incomplete bool `json:"incomplete,omitempty" doc:"Whether groups may be missing, because their coordinator did not respond"`
}

// KafkaReset moves the offsets of a [KafkaGroup] without members.
type KafkaReset struct {
	To     string  `json:"to" doc:"earliest, latest, an offset, or an RFC 3339 time of appending. An offset needs one log and shard" maxLength:"100"`
	Log    string  `json:"log,omitempty" doc:"Name of a log in the namespace. The default is all logs in which the group has committed" minLength:"1" maxLength:"400"`
	Shard  *uint32 `json:"shard,omitempty" doc:"One shard of that log. The default is all"`
	DryRun bool    `json:"dry_run,omitempty" doc:"Return the result, and change nothing"`
	Create bool    `json:"create,omitempty" doc:"Create the group if it does not exist. It needs log"`
}

func kafkaGroupsPath(tenant, namespace string) string {
	return tenantPath(tenant) + "/namespaces" + pathLevel(namespace) + "/kafka-groups"
}

// KafkaGroups returns the Kafka groups of a namespace by name. If incomplete is true, some may be
// missing.
func (c *Client) KafkaGroups(ctx context.Context, tenant, namespace string) (all []KafkaGroup, incomplete bool, err error) {
	return c.KafkaGroupsOf(ctx, tenant, namespace, "")
}

// KafkaGroupsOf is like [Client.KafkaGroups], for the groups that use one log of the namespace. Their
// offsets and lag cover only that log. If log is empty, it returns all groups.
func (c *Client) KafkaGroupsOf(ctx context.Context, tenant, namespace, log string) (all []KafkaGroup, incomplete bool, err error) {
	path := kafkaGroupsPath(tenant, namespace) + "?limit=1000"
	if log != "" {
		path += "&log=" + url.QueryEscape(log)
	}
	for cursor := ""; ; {
		var p KafkaGroupPage
		if err := c.do(ctx, http.MethodGet, path+"&cursor="+url.QueryEscape(cursor), "", nil, &p); err != nil {
			return nil, false, err
		}
		all = append(all, p.Items...)
		incomplete = incomplete || p.Incomplete
		if cursor = p.Next; cursor == "" {
			return all, incomplete, nil
		}
	}
}

// KafkaGroup returns one Kafka group, or fails with code.NotFound.
func (c *Client) KafkaGroup(ctx context.Context, tenant, namespace, group string) (KafkaGroup, error) {
	return fetch[KafkaGroup](ctx, c, http.MethodGet, kafkaGroupsPath(tenant, namespace)+pathLevel(group), 0, nil)
}

// ResetKafkaGroup moves a group's offsets and returns the result. If the group has members, it fails
// with code.Conflict.
func (c *Client) ResetKafkaGroup(ctx context.Context, tenant, namespace, group string, r KafkaReset) (KafkaGroup, error) {
	return fetch[KafkaGroup](ctx, c, http.MethodPost, kafkaGroupsPath(tenant, namespace)+pathLevel(group)+"/reset", 0, r)
}

// DeleteKafkaGroup deletes a group with its offsets. If the group has members, it fails with
// code.Conflict.
func (c *Client) DeleteKafkaGroup(ctx context.Context, tenant, namespace, group string) error {
	return c.do(ctx, http.MethodDelete, kafkaGroupsPath(tenant, namespace)+pathLevel(group), "", nil, nil)
}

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
