// SPDX-License-Identifier: Apache-2.0

// Package status computes a node's status document and its readiness probe from the same checks.
package status

import (
	"context"
	"fmt"
	"math"
	"runtime/debug"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"margay.dev/broker"
	"margay.dev/broker/host"
	"margay.dev/internal/brokerapi"
	"margay.dev/node/internal/spool"
	"margay.dev/node/internal/tiering"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

// maxUnwell bounds the shards that a status names, and its warnings.
const maxUnwell = 100

// Node holds the sources of a node's status. All fields are required.
type Node struct {
	ID        storage.Identity
	Version   string
	Addresses []string // the URLs at which clients connect, the preferred one first
	Started   time.Time
	Formats   control.FormatRange // the format versions that this process supports
	Wall      func() time.Time

	Broker   *broker.Broker
	Dir      *storage.Dir
	Tier     *tiering.Tier
	Audit    *spool.Spool
	Registry prometheus.Gatherer

	Ready             func() bool                  // reports whether the node has started and is not stopping
	CertificateExpiry func() time.Time             // returns when the first certificate in use expires
	OutOfSockets      func() bool                  // reports whether new clients are refused over TCP
	RoleChecks        func() []control.StatusCheck // returns the checks that the node's role adds
}

// Status describes the node, from the same checks and metrics that probes and scrapes see.
func (n *Node) Status() control.Status {
	r := n.Broker.Report()
	s := control.Status{
		Node:      n.ID.Node,
		Cluster:   n.ID.Cluster,
		Version:   n.Version,
		Addresses: slices.Clone(n.Addresses),
		StartedAt: n.Started.UTC(),
		Time:      n.Wall().UTC(),
		Checks:    n.checks(r),
		Disk:      control.StatusDisk{FreeBytes: r.Free, ReserveBytes: r.Reserve, Full: r.DiskFull},
	}
	lost, _ := n.Dir.Lost() // the lost_space check reports a failure
	s.Disk.LostEntries = lost.Entries
	s.Disk.LostBytes = lost.Bytes
	m, ackLatency := n.samples()
	whole := func(name string) int64 { return int64(m[name]) }
	keyMemory := keyMemoryWarnings(n.ID.Node, whole("margay_key_index_bytes"), whole("margay_key_index_limit_bytes"))
	s.Warnings = slices.Concat(keyMemory, n.Audit.Warnings(), n.transactionWarnings(), processorWarnings(n.Broker.BlockedProcessors()))
	s.Warnings = s.Warnings[:min(len(s.Warnings), maxUnwell)]
	s.Checks = append(s.Checks, n.retentionCheck()...)
	n.Tier.AddStatus(&s, maxUnwell)
	s.Warnings = brokerapi.LimitWarnings(append(s.Warnings, n.Broker.Conditions(context.Background())...))
	s.Verdict = verdict(s.Checks)
	s.Format = n.formatStatus()
	s.Shards = shardsOf(r)
	s.Memory = control.StatusMemory{
		ResidentBytes: whole("process_resident_memory_bytes"),
		HeapBytes:     whole("go_memstats_heap_alloc_bytes"),
	}
	if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 {
		s.Memory.LimitBytes = limit
	}
	s.Files = control.StatusUse{Used: whole("process_open_fds"), Limit: whole("process_max_fds")}
	s.Connections = whole("margay_connections")
	s.Subscriptions = whole("margay_subscriptions")
	s.InFlight = control.StatusUse{
		Used:  whole("margay_inflight_bytes"),
		Limit: whole("margay_inflight_limit_bytes"),
	}
	s.QueuedBytes = whole("margay_subscription_queue_bytes")
	s.Totals = totals(m)
	s.AckLatency = ackLatency
	return s
}

func verdict(checks []control.StatusCheck) string {
	v := control.Healthy
	for _, c := range checks {
		switch {
		case c.OK:
		case !c.Advisory:
			return control.Unhealthy
		default:
			v = control.Degraded
		}
	}
	return v
}

func shardsOf(r host.Report) control.StatusShards {
	s := control.StatusShards{States: map[string]int{}, Unknown: r.Unknown}
	for state, n := range r.Shards {
		s.States[host.State(state).String()] = n
	}
	for i, u := range r.Unwell {
		if i == maxUnwell {
			s.More = len(r.Unwell) - maxUnwell
			break
		}
		s.Unwell = append(s.Unwell, u.Status())
	}
	return s
}

// formatStatus describes the version as this process sees it. Only a cluster's control plane knows the
// other processes that hold it back.
func (n *Node) formatStatus() control.StatusFormat {
	s := control.NewStatusFormat(n.Broker.Format(), 0)
	if r := n.Formats; r.Held {
		s.HeldBy = []control.FormatHolder{{Name: n.ID.Node, Reason: fmt.Sprintf("has max_format set to %d", r.Max)}}
	}
	return s
}

// samples returns the node's metrics by name, summed over their labels, and by name{label=value}.
// A histogram contributes its sum and its count. samples also returns the buckets of the publish latency.
func (n *Node) samples() (out map[string]float64, ack control.Histogram) {
	out = map[string]float64{}
	families, _ := n.Registry.Gather() // Gather returns partial results with an error
	for _, f := range families {
		name := f.GetName()
		for _, m := range f.GetMetric() {
			v := m.GetCounter().GetValue() + m.GetGauge().GetValue()
			if h := m.GetHistogram(); h != nil {
				out[name+"_sum"] += h.GetSampleSum()
				out[name+"_count"] += float64(h.GetSampleCount())
			}
			if name == "margay_publish_ack_seconds" {
				for _, b := range m.GetHistogram().GetBucket() {
					ack.Bounds = append(ack.Bounds, b.GetUpperBound())
					ack.Counts = append(ack.Counts, b.GetCumulativeCount())
				}
			}
			out[name] += v
			for _, l := range m.GetLabel() {
				out[name+"{"+l.GetName()+"="+l.GetValue()+"}"] += v
			}
		}
	}
	return out, ack
}

func totals(m map[string]float64) control.StatusTotals {
	of := func(name string, results ...string) (sum float64) {
		for _, r := range results {
			sum += m[name+"{result="+r+"}"]
		}
		return sum
	}
	return control.StatusTotals{
		Publishes:   of("margay_publishes_total", "stored", "duplicate"),
		RecordsIn:   m["margay_publish_user_records_total"],
		BytesIn:     m["margay_publish_user_bytes_total"],
		NotStored:   of("margay_publishes_total", "refused", "fatal", "unknown"),
		AckSeconds:  m["margay_publish_ack_seconds_sum"],
		Acks:        m["margay_publish_ack_seconds_count"],
		RecordsOut:  m["margay_delivery_records_total"],
		BytesOut:    m["margay_delivery_bytes_total"],
		LostRecords: m["margay_gap_records_total"],
		Errors:      m["margay_errors_total"],
		GivenUp:     m["margay_log_start_records_total"],
		Flushes:     m["margay_flush_seconds_count"],
		Consumed:    m["margay_consume_messages_total"],
		CacheReads:  m["margay_cache_reads_total"],
		CPUSeconds:  m["process_cpu_seconds_total"],
	}
}
