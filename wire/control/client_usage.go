// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"context"
	"iter"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"margay.dev/wire/token"
)

// States of a [Measurement].
const (
	// UsageCurrent means that every shard was measured for this request.
	UsageCurrent = "current"
	// UsageStale means that some shards did not report, and their last known figures were used.
	UsageStale = "stale"
	// UsagePartial means that some shards have no figures, so the totals are too low.
	UsagePartial = "partial"
	// UsageUnknown means that no shard has figures.
	UsageUnknown = "unknown"
)

// Measurement says how far the figures next to it can be trusted.
type Measurement struct {
	State      string    `json:"state" enum:"current,stale,partial,unknown" doc:"stale: includes the last known figures of a shard that did not report; partial: omits some shards; unknown: has no figures"`
	MeasuredAt time.Time `json:"measured_at,omitzero" doc:"Time of the oldest figure"`
	Reason     string    `json:"reason,omitempty" doc:"Why the state is not current"`
}

// LogUsage is the size and traffic of a log. A figure is nil if it is unknown or does not apply.
type LogUsage struct {
	Measurement
	Bytes     *int64    `json:"bytes,omitempty" doc:"Size of one replica's segments"`
	LiveBytes *int64    `json:"live_bytes,omitempty" doc:"Estimated size of the records that are still needed; what the stored_bytes quota counts"`
	Records   *int64    `json:"records,omitempty" doc:"Retained records. In a cache or queue, an estimate that includes those awaiting compaction"`
	Keys      *int64    `json:"keys,omitempty" doc:"Keys of a cache"`
	Depth     *int64    `json:"depth,omitempty" doc:"Messages of a queue that are outstanding in at least one group, without dead letters. Without groups, all messages"`
	Unmatched int64     `json:"unmatched,omitempty" doc:"Messages that a queue keeps because the filter of no group selects them. They are not part of depth"`
	Dead      *int64    `json:"dead,omitempty" doc:"Dead letters of all groups of a queue"`
	Rates     *LogRates `json:"rates,omitempty" doc:"Summed over the brokers that reported"`
	// Scattered reports that a Kafka producer has stored keys outside the shards that the partitioner selects.
	Scattered bool `json:"scattered,omitempty" doc:"A Kafka producer has placed keys by another hash: reads by key ask every shard, and conditions, counters and watches are refused"`

	DepthIsUpperBound bool `json:"depth_is_upper_bound,omitempty" doc:"Whether depth may include skipped offsets, or messages that have just expired, or are yet to be compared with a group's filter"`

	UnmatchedIsEstimate bool  `json:"unmatched_is_estimate,omitempty" doc:"Whether a broker is still comparing the queue with the filters, so that unmatched may be too low or too high"`
	Dropped             int64 `json:"dropped,omitempty" doc:"Messages that a queue has dropped by its rule, because no group selected them"`

	RemoteBytes  *int64 `json:"remote_bytes,omitempty" doc:"Size of a tiered log's segments in the store. The newest of them are also on the disks, and count in bytes"`
	BacklogBytes *int64 `json:"backlog_bytes,omitempty" doc:"Size of a tiered log's sealed segments that await their upload"`

	SkippedOffsets int64 `json:"skipped_offsets,omitempty" doc:"Retained offsets that a repair, an accepted loss or one of the longest skips has left empty, in the shard that has the most. They are not part of records"`

	RecordsIsUpperBound bool `json:"records_is_upper_bound,omitempty" doc:"Whether records may include the offsets of shorter skips"`

	Conditions []LogCondition `json:"conditions,omitempty" doc:"Lasting states in which the log refuses requests, or has lost records"`
}

// Figure returns the value with the name "bytes", "records", "keys", "depth", "unmatched", "dropped" or
// "rate" (records in). If that is unknown or u is nil, it returns -1.
func (u *LogUsage) Figure(name string) float64 {
	if u == nil {
		return -1
	}
	var n *int64
	switch name {
	case "bytes":
		n = u.Bytes
	case "records":
		n = u.Records
	case "keys":
		n = u.Keys
	case "depth":
		n = u.Depth
	case "unmatched":
		n = u.ofQueue(u.Unmatched)
	case "dropped":
		n = u.ofQueue(u.Dropped)
	case "rate":
		if u.Rates != nil {
			return u.Rates.RecordsIn
		}
	}
	if n == nil {
		return -1
	}
	return float64(*n)
}

// ofQueue returns nil unless u has the figures of a queue.
func (u *LogUsage) ofQueue(figure int64) *int64 {
	if u.Depth == nil {
		return nil
	}
	return &figure
}

// LogRates is the traffic per second, averaged over about 10 s. It counts what quotas count.
type LogRates struct {
	BytesIn    float64 `json:"bytes_in"`
	RecordsIn  float64 `json:"records_in"`
	BytesOut   float64 `json:"bytes_out"`
	RecordsOut float64 `json:"records_out"`
}

// Kinds of [ConsumerLag].
const (
	ConsumerGroup        = "group"
	ConsumerSubscription = "subscription"
	ConsumerKafka        = "kafka"
	ConsumerProcessor    = "processor"
)

// ConsumerLag is the backlog of a group, a durable subscription or a processor, summed over a log's shards.
type ConsumerLag struct {
	Log    string `json:"log" doc:"Full name"`
	Preset string `json:"preset" enum:"stream,cache,queue"`
	Name   string `json:"name"`
	Kind   string `json:"kind" enum:"group,subscription,kafka,processor"`
	Measurement
	Lag      int64     `json:"lag" doc:"Unread records; for a group, messages that are ready, in flight or delayed; for a Kafka group, offsets, as in Kafka"`
	Active   bool      `json:"active" doc:"Whether a reader is attached"`
	Updated  time.Time `json:"updated,omitzero" doc:"When a subscription was last opened or moved"`
	InFlight int64     `json:"in_flight,omitempty"`
	Delayed  int64     `json:"delayed,omitempty"`
	Dead     int64     `json:"dead,omitempty" doc:"Dead letters"`
	Paused   bool      `json:"paused,omitempty"`

	Lost int64 `json:"lost,omitempty" doc:"Records of a stream that retention or a trim has deleted before a subscription or a processor read them. They are not part of lag, and count until the cursor passes them"`

	Throttled bool `json:"throttled,omitempty" doc:"Whether a group's throttle withholds a ready message in any shard"`

	Uncommitted     int64 `json:"uncommitted,omitempty" doc:"For a Kafka group, the retained offsets in the shards without a commit, which lag does not include"`
	LagIsLowerBound bool  `json:"lag_is_lower_bound,omitempty" doc:"Whether a Kafka group may have more than lag to read, because a shard has uncommitted offsets or did not respond"`
	LagIsUpperBound bool  `json:"lag_is_upper_bound,omitempty" doc:"Whether lag may include skipped offsets, or messages that have just expired, or are yet to be compared with the group's filter"`

	DelayedIsLowerBound bool `json:"delayed_is_lower_bound,omitempty" doc:"Whether a broker is still counting the group's delayed messages. Until it has found them, they count as ready"`

	KafkaName string `json:"kafka_name,omitempty" doc:"The name of the log's Kafka topic, if it differs"`

	Blocked *ConsumerBlock `json:"blocked,omitempty" doc:"Present if a processor has blocked shards, and the token may read or manage its state"`

	Stuck   *Stuck   `json:"stuck,omitempty" doc:"Present if the consumer has had work for a minute or more, and has made no progress"`
	History *History `json:"history,omitempty" doc:"Present on request"`
}

// ConsumerPage is a page of consumers.
type ConsumerPage struct {
	Matches[ConsumerLag]
	Incomplete []string        `json:"incomplete" doc:"Up to 100 logs whose consumers may be missing, because a shard did not report them"`
	Totals     *ConsumerTotals `json:"totals,omitempty" doc:"Sums over all pages"`
}

// ConsumerTotals sums the figures of several consumers.
type ConsumerTotals struct {
	Lag   int64 `json:"lag"`
	Dead  int64 `json:"dead" doc:"Dead letters"`
	Exact bool  `json:"exact" doc:"False if a consumer may be missing, or its figures are bounds or not current"`
	Stuck int   `json:"stuck,omitempty" doc:"Consumers that are stuck"`
}

// QuotaUsage compares a quota with its use.
type QuotaUsage struct {
	Measurement
	Limits Quota     `json:"limits"`
	Used   QuotaUsed `json:"used"`
}

// QuotaUsed has a field for each limit of a [Quota]. A field is nil if it is unknown or does not apply.
type QuotaUsed struct {
	BytesIn     *int64 `json:"bytes_in,omitempty"`
	RecordsIn   *int64 `json:"records_in,omitempty"`
	BytesOut    *int64 `json:"bytes_out,omitempty"`
	RecordsOut  *int64 `json:"records_out,omitempty"`
	StoredBytes *int64 `json:"stored_bytes,omitempty"`
	Logs        *int64 `json:"logs,omitempty"`
	Connections *int64 `json:"connections,omitempty"`
}

// UsageQuery selects logs by their full names. The zero value selects all.
type UsageQuery struct {
	Prefix string // such as "acme/prod/"
	Log    string // one exact name
	// Sort is the order of the results. The default is "name". Logs may also be sorted by "bytes",
	// "records", "keys", "depth", "unmatched", "dropped" or "rate", and consumers by "lag" or "dead",
	// largest first. "stuck" puts the stuck consumers first.
	// With more than 1,000 results, a change between pages may skip or repeat some, except logs by name.
	Sort string
	// History adds up to an hour of each result's history, in whole minutes.
	History time.Duration
}

func (q UsageQuery) encode() string {
	values := url.Values{"prefix": {q.Prefix}, "log": {q.Log}, "sort": {cmp.Or(q.Sort, "name")}, "limit": {"1000"}}
	if q.History > 0 {
		values.Set("history", strconv.Itoa(int(math.Ceil(q.History.Minutes()))))
	}
	return values.Encode()
}

// LogUsage measures the selected logs on which the token has a grant. Usage is nil
// unless the token may read or manage the whole log.
func (c *Client) LogUsage(ctx context.Context, q UsageQuery) iter.Seq2[LogSummary, error] {
	return allPages[LogSummary](ctx, c, "/v1/logs?usage=true&"+q.encode())
}

// Consumers measures the lag of the selected logs' consumers. The cursor is empty, or Next
// of the previous page.
func (c *Client) Consumers(ctx context.Context, q UsageQuery, cursor string) (ConsumerPage, error) {
	return fetch[ConsumerPage](ctx, c, http.MethodGet, "/v1/consumers?"+q.encode()+"&cursor="+url.QueryEscape(cursor), 0, nil)
}

// QuotaUsage measures the use of a quota; see [Tenancy.Quota].
func (t Tenancy) QuotaUsage(ctx context.Context, target string) (QuotaUsage, error) {
	path, err := quotaPath(target)
	if err != nil {
		return QuotaUsage{}, err
	}
	return fetch[QuotaUsage](ctx, t.client, http.MethodGet, path+"/usage", 0, nil)
}

// LogSummary describes a log and the caller's access to it.
type LogSummary struct {
	Log      string         `json:"log" doc:"Full name"`
	Preset   string         `json:"preset" enum:"stream,cache,queue"`
	Shards   int            `json:"shards"`
	Replicas int            `json:"replicas"`
	State    string         `json:"state" doc:"The worst state of its shards"`
	Actions  []token.Action `json:"actions" doc:"What the token grants on the log"`
	Patterns []string       `json:"patterns,omitempty" doc:"Topic patterns that subscribe is limited to"`
	Usage    *LogUsage      `json:"usage,omitempty" doc:"Present on request, if the token may read or manage the whole log"`

	KafkaName string `json:"kafka_name,omitempty" doc:"The name of the log's Kafka topic, if it differs"`

	History *History `json:"history,omitempty" doc:"Present on request, with usage"`
}

// Matches is a page of search results.
type Matches[T any] struct {
	Items []T    `json:"items"`
	Next  string `json:"next,omitempty" doc:"Cursor of the next page"`
	Total int    `json:"total" doc:"Number of results on all pages"`
}

// History holds recent figures of a log or a consumer, at even steps.
type History struct {
	End         time.Time `json:"end,omitzero" doc:"Time of the last value of each series"`
	StepSeconds float64   `json:"step_seconds" doc:"Time between two values"`
	// Series has a nil value for each step that was not measured.
	Series map[string][]*float32 `json:"series" doc:"Oldest first, and null if not measured. A log has bytes, records_in and records_out; a queue also depth and dead; a cache also keys. A consumer has lag and done; a group also in_flight, delayed, dead and failed. Rates are per second"`

	OmittedBeyond int `json:"omitted_beyond,omitempty" doc:"Present if there are no series, because only this many logs or consumers with the largest backlogs have a history"`
}

// Reasons of [Stuck].
const (
	// StuckNoConsumer means that no reader or worker is attached.
	StuckNoConsumer = "no_consumer"
	// StuckNoProgress means that a reader or worker is attached, and finishes nothing.
	StuckNoProgress = "no_progress"
	// StuckHungJob means that one job stays in flight. The group's other jobs may move.
	StuckHungJob = "hung_job"
	// StuckDeadLimit means that a group delivers nothing, because it has reached its limit of dead letters.
	StuckDeadLimit = "dead_letter_limit"
	// StuckKeys means that keys which must wait fill a group's memory, so that it cannot reach other keys.
	StuckKeys = "keys_fill_memory"
)

// Stuck describes a consumer that has work and makes no progress.
type Stuck struct {
	Reason string    `json:"reason" doc:"no_consumer, no_progress, hung_job, dead_letter_limit or keys_fill_memory. Later releases may add others"`
	Since  time.Time `json:"since" doc:"Time of the first sample that had the work and the present position"`
	Shards []uint32  `json:"shards,omitempty" doc:"The shards or Kafka partitions that are stuck. Absent if a group is stuck as a whole"`

	MayBeEarlier bool `json:"may_be_earlier,omitempty" doc:"Whether the consumer was already in this state when the control plane started"`
}
