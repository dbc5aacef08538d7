// SPDX-License-Identifier: Apache-2.0

package control

import (
	"time"

	"margay.dev/wire/token"
)

// Caller describes the holder of a token.
type Caller struct {
	Name     string   `json:"name" doc:"Name of the API key, or the user's id at a provider"`
	Tenant   string   `json:"tenant"`
	Operator bool     `json:"operator" doc:"Whether the caller may manage the cluster"`
	Admin    bool     `json:"admin" doc:"Whether the caller may manage its tenant's credentials"`
	Grants   []string `json:"grants" doc:"As ACTIONS:RESOURCE[:PATTERNS]"`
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

// Traffic is the recent load of a node or cluster.
type Traffic struct {
	StepSeconds float64        `json:"step_seconds" doc:"Time that each point covers"`
	Points      []TrafficPoint `json:"points" doc:"Oldest first; steps without a report are omitted"`
	Nodes       []NodeLoad     `json:"nodes" doc:"The brokers that are up"`
}

// TrafficPoint holds rates per second, summed over the brokers, and latencies in seconds.
type TrafficPoint struct {
	Time       time.Time `json:"time" doc:"Start of the step"`
	RecordsIn  float64   `json:"records_in"`
	RecordsOut float64   `json:"records_out" doc:"To subscriptions"`
	BytesIn    float64   `json:"bytes_in"`
	BytesOut   float64   `json:"bytes_out" doc:"To subscriptions"`
	Consumed   float64   `json:"consumed" doc:"Messages delivered to consumers"`
	CacheReads float64   `json:"cache_reads"`
	Flushes    float64   `json:"flushes"`
	Errors     float64   `json:"errors"`
	AckP50     float64   `json:"ack_p50,omitempty" doc:"Median publish latency, estimated from a histogram"`
	AckP99     float64   `json:"ack_p99,omitempty" doc:"Its 99th percentile; both are absent without publishes"`
	CPU        float64   `json:"cpu,omitempty" doc:"Processor cores in use; absent if the brokers do not report it"`
}

// NodeLoad is one broker's current use of resources.
type NodeLoad struct {
	Name          string `json:"name"`
	Connections   int64  `json:"connections"`
	ResidentBytes int64  `json:"resident_bytes"`
	DiskFreeBytes uint64 `json:"disk_free_bytes"`

	Recent *TrafficPoint `json:"recent,omitempty" doc:"The broker's own rates over the last 10 s; absent until it has reported twice"`
}

// Histogram holds cumulative counts of durations.
type Histogram struct {
	Bounds []float64 `json:"bounds" doc:"Upper bounds in seconds, ascending"`
	Counts []uint64  `json:"counts" doc:"Observations up to each bound"`
}
