// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net/http"
	"time"
)

// Values of Status.Verdict.
const (
	Healthy   = "healthy"
	Degraded  = "degraded"  // serving, but a part needs attention
	Unhealthy = "unhealthy" // not ready to serve
)

// Status is the health of a node or cluster at one moment.
type Status struct {
	Node      string    `json:"node"`
	Cluster   string    `json:"cluster"`
	Version   string    `json:"version"`
	Addresses []string  `json:"addresses,omitempty" doc:"Where clients connect"`
	StartedAt time.Time `json:"started_at"`
	Time      time.Time `json:"time" doc:"The server's clock at the time of the response"`

	Format StatusFormat `json:"format,omitzero" doc:"The format version"`

	Verdict string        `json:"verdict" enum:"healthy,degraded,unhealthy"`
	Checks  []StatusCheck `json:"checks" doc:"Readiness checks and advisory checks"`

	Warnings []StatusWarning `json:"warnings,omitempty" doc:"Conditions of single logs, brokers, control plane instances, standbys and API keys, which do not affect the verdict; at most 100"`

	Shards StatusShards `json:"shards"`
	Disk   StatusDisk   `json:"disk"`
	Memory StatusMemory `json:"memory"`
	Files  StatusUse    `json:"files" doc:"Open file descriptors"`

	Tier *StatusTier `json:"tier,omitempty" doc:"The store of tiered logs; absent if there is none"`

	Standbys []Standby       `json:"standbys,omitempty" doc:"The standbys that have reported"`
	ReadOnly *ReadOnlyStatus `json:"read_only,omitempty" doc:"Absent unless an operator has made the site read-only"`

	Connections   int64     `json:"connections"`
	Subscriptions int64     `json:"subscriptions"`
	InFlight      StatusUse `json:"in_flight" doc:"Bytes of publishes that are waiting for a response"`
	QueuedBytes   int64     `json:"queued_bytes" doc:"Bytes that wait in the queues of subscriptions"`

	Totals     StatusTotals `json:"totals"`
	AckLatency Histogram    `json:"ack_latency,omitzero" doc:"Publish latency of one broker; absent for a cluster"`

	Nodes []NodeDocument `json:"nodes,omitempty" doc:"The brokers of a cluster; usage and counters are then sums over those that are up"`

	Instances []StatusInstance `json:"instances,omitempty" doc:"The control plane instances that the running brokers report to. Absent for joined nodes, each of which is an instance, and for a single node"`
}

// Values of [StatusInstance.State].
const (
	InstanceUp      = "up"
	InstanceDown    = "down"    // no broker has heard from it for 10 s
	InstanceUnknown = "unknown" // the brokers have just started
)

// StatusInstance is a control plane instance, as the brokers see it.
type StatusInstance struct {
	URL      string    `json:"url" doc:"As in the brokers' --controlplane"`
	State    string    `json:"state" enum:"up,down,unknown" doc:"down if no broker has heard from it for 10 s; unknown if the brokers have just started"`
	LastSeen time.Time `json:"last_seen,omitzero" doc:"When it last accepted a heartbeat; absent if no running broker knows"`
}

// StatusCheck is one named condition.
type StatusCheck struct {
	Name   string `json:"name"`
	OK     bool   `json:"ok"`
	Reason string `json:"reason,omitempty"`
	// Advisory marks a check whose failure degrades the node but leaves it ready.
	Advisory bool `json:"advisory,omitempty"`
}

// StatusWarning is a condition of one log that its users must resolve. It leaves the verdict alone, so
// that no client can hold up an upgrade.
type StatusWarning struct {
	Name   string `json:"name"`
	Log    string `json:"log,omitempty" doc:"The log's full name; absent if the condition is of no log"`
	Reason string `json:"reason"`
}

// WarningKafkaTransactions is the [StatusWarning.Name] for an open transaction that holds back retention.
const WarningKafkaTransactions = "kafka_transactions"

// WarningKeyExpiry is the [StatusWarning.Name] for an API key that expires soon.
const WarningKeyExpiry = "key_expiry"

// WarningInstanceDown is the [StatusWarning.Name] for a control plane instance that is [InstanceDown].
const WarningInstanceDown = "instance_down"

// StatusShards counts the assigned shards by state and lists those that are not open.
type StatusShards struct {
	States  map[string]int `json:"states" doc:"Number of shards by state. A node has open, opening, waiting, no_room and quarantined; a cluster has the states of a shard listing"`
	Unwell  []StatusShard  `json:"unwell,omitempty" doc:"Shards that need attention, worst first; at most 100"`
	More    int            `json:"more,omitempty" doc:"Number of further shards that need attention"`
	Unknown int            `json:"unknown_directories,omitempty" doc:"Shard directories that the catalog does not know; they are kept"`
}

// StatusShard is a shard that is not open.
type StatusShard struct {
	Log    string `json:"log"`
	Shard  uint32 `json:"shard"`
	State  string `json:"state"`
	Reason string `json:"reason"`
}

// StatusDisk reports the free space on the data disk.
type StatusDisk struct {
	FreeBytes    uint64 `json:"free_bytes"`
	ReserveBytes uint64 `json:"reserve_bytes" doc:"Free space below which records are refused"`
	Full         bool   `json:"full"`
	LostEntries  int    `json:"lost_entries,omitempty" doc:"Replicas and tails in lost/, which may hold acknowledged records"`
	LostBytes    int64  `json:"lost_bytes,omitempty" doc:"Their total size"`
}

// StatusMemory reports the process's memory use.
type StatusMemory struct {
	ResidentBytes int64 `json:"resident_bytes" doc:"0 if the system does not report it"`
	HeapBytes     int64 `json:"heap_bytes"`
	LimitBytes    int64 `json:"limit_bytes" doc:"The Go runtime's soft memory limit (GOMEMLIMIT); 0 for none"`
}

// StatusUse reports a resource's use and limit. A limit of 0 means unlimited.
type StatusUse struct {
	Used  int64 `json:"used"`
	Limit int64 `json:"limit"`
}

// StatusTotals holds cumulative counters since the process started.
type StatusTotals struct {
	Publishes   float64 `json:"publishes" doc:"Publishes stored, including deduplicated retries"`
	RecordsIn   float64 `json:"records_in" doc:"Records stored in the logs of users"`
	BytesIn     float64 `json:"bytes_in"`
	NotStored   float64 `json:"not_stored" doc:"Publishes that failed or have an unknown outcome"`
	AckSeconds  float64 `json:"ack_seconds" doc:"Total acknowledgement latency of stored publishes"`
	Acks        float64 `json:"acks" doc:"Number of publishes in ack_seconds"`
	RecordsOut  float64 `json:"records_out"`
	BytesOut    float64 `json:"bytes_out"`
	LostRecords float64 `json:"lost_records" doc:"Offsets reported to subscriptions as gaps"`
	Errors      float64 `json:"errors"`
	GivenUp     float64 `json:"given_up_records" doc:"Records deleted by advancing the start of a log"`
	Flushes     float64 `json:"flushes"`
	Consumed    float64 `json:"consumed" doc:"Messages delivered to consumers"`
	CacheReads  float64 `json:"cache_reads"`
	CPUSeconds  float64 `json:"cpu_seconds,omitempty" doc:"Processor time; absent if the system does not report it"`
}

// StatusPath is the path of the status resource.
const StatusPath = "/v1/status"

// Status returns the health of the node or cluster.
func (c *Client) Status(ctx context.Context) (Status, error) {
	return fetch[Status](ctx, c, http.MethodGet, StatusPath, 0, nil)
}

// Traffic is the recent load of a node or cluster.
type Traffic struct {
	StepSeconds float64        `json:"step_seconds" doc:"Time that each point covers"`
	End         time.Time      `json:"end,omitzero" doc:"End of the requested span, whether or not a point reaches it"`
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
