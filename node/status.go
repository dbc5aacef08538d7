// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"math"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"margay.dev/broker/host"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

// maxClockSkew is how far a shard's time may be ahead of the clock before the status reports it.
const maxClockSkew = 5 * time.Second

// maxUnwell bounds the shards that a status names, and its warnings.
const maxUnwell = 100

// status is how the node is, from the same checks and metrics that probes and scrapes see.
func (n *node) status() control.Status {
	r := n.broker.Report()
	s := control.Status{
		Node: n.id.Node, Cluster: n.id.Cluster, Version: n.cfg.Version,
		Addresses: n.addresses(), StartedAt: n.started.UTC(), Time: n.cfg.Wall().UTC(), Checks: n.checks(r),
		Disk: control.StatusDisk{FreeBytes: r.Free, ReserveBytes: r.Reserve, Full: r.DiskFull},
	}
	lost, _ := n.dir.Lost() // the lost_space check reports a failure
	s.Disk.LostEntries, s.Disk.LostBytes = lost.Entries, lost.Bytes
	s.Warnings = n.transactionWarnings()
	s.Checks = append(s.Checks, n.retentionCheck()...)
	n.addTierStatus(&s)
	s.Verdict = verdict(s.Checks)
	s.Format = n.formatStatus()
	s.Shards = shardsOf(r)
	m, ackLatency := n.samples()
	whole := func(name string) int64 { return int64(m[name]) }
	s.Memory = control.StatusMemory{ResidentBytes: whole("process_resident_memory_bytes"), HeapBytes: whole("go_memstats_heap_alloc_bytes")}
	if limit := debug.SetMemoryLimit(-1); limit < math.MaxInt64 {
		s.Memory.LimitBytes = limit
	}
	s.Files = control.StatusUse{Used: whole("process_open_fds"), Limit: whole("process_max_fds")}
	s.Connections, s.Subscriptions = whole("margay_connections"), whole("margay_subscriptions")
	s.InFlight = control.StatusUse{Used: whole("margay_inflight_bytes"), Limit: whole("margay_inflight_limit_bytes")}
	s.QueuedBytes = whole("margay_subscription_queue_bytes")
	s.Totals, s.AckLatency = totals(m), ackLatency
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
		s.Unwell = append(s.Unwell, control.StatusShard{Log: u.Log, Shard: u.Ref.Shard, State: u.State.String(), Reason: u.Reason})
	}
	return s
}

// samples are the node's metrics summed over their labels, also by name{label=value}; of a histogram its sum and count.
// It also returns the buckets of the publish latency.
func (n *node) samples() (out map[string]float64, ack control.Histogram) {
	out = map[string]float64{}
	families, _ := n.registry.Gather() // Gather returns partial results with an error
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
					ack.Bounds, ack.Counts = append(ack.Bounds, b.GetUpperBound()), append(ack.Counts, b.GetCumulativeCount())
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
		RecordsIn:   of("margay_publish_records_total", "stored"),
		BytesIn:     of("margay_publish_bytes_total", "stored"),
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
	}
}

// checks are the named conditions of readiness, and those that only advise.
func (n *node) checks(r host.Report) []control.StatusCheck {
	open := control.StatusCheck{Name: "shards_open", OK: n.health.ready.Load() && r.Ready}
	if !open.OK {
		open.Reason = notOpen(r)
	}
	disk := control.StatusCheck{Name: "disk_space", OK: !r.DiskFull}
	if r.DiskFull {
		disk.Reason = "the disk is full: records are refused, reads continue"
	}
	damage := control.StatusCheck{Name: "shards_sound", OK: len(r.Quarantined) == 0, Advisory: true}
	if !damage.OK {
		damage.Reason = fmt.Sprintf("%d shards are damaged; `margay status` names them", len(r.Quarantined))
	}
	writable := control.StatusCheck{Name: "shards_writable", OK: len(r.Unwritable) == 0, Advisory: true}
	if !writable.OK {
		writable.Reason = fmt.Sprintf("writes fail or hang on %d shards; check the disk and the node's log", len(r.Unwritable))
	}
	if writable.OK && r.DiskSlow {
		writable.OK, writable.Reason = false, "writes have recently waited for seconds; check the disk"
	}
	clock := control.StatusCheck{Name: "clock", OK: r.ClockSkew < maxClockSkew, Advisory: true}
	if !clock.OK {
		clock.Reason = fmt.Sprintf("a shard's time is %v ahead of this node's clock, which was set back or is behind an earlier leader's",
			r.ClockSkew.Round(time.Second))
	}
	if r.ClockError != 0 {
		clock.OK = false
		clock.Reason = fmt.Sprintf("the clock differs by %v from the time that records are stamped with", r.ClockError.Round(100*time.Millisecond))
	}
	memory := control.StatusCheck{Name: "memory", OK: !n.broker.LowOnMemory(), Advisory: true}
	if !memory.OK {
		memory.Reason = "the node is close to its memory limit and refuses publishes"
	}
	own := []control.StatusCheck{open, disk, damage, writable, clock, memory, n.certificateCheck(), n.connectionsCheck()}
	return slices.Concat(own, n.lostCheck(), orphanCheck(r), n.role.checks())
}

// orphanCheck warns of records that are on disk but not served. It returns no check if there are none.
func orphanCheck(r host.Report) []control.StatusCheck {
	if r.Unknown == 0 {
		return nil
	}
	reason := fmt.Sprintf("%d shards on disk are not in the catalog and are not served; see `margay shard orphans`", r.Unknown)
	return []control.StatusCheck{{Name: "orphans", Advisory: true, Reason: reason}}
}

// lostCheck warns before lost/ reaches its limit. It returns no check while lost/ is empty.
func (n *node) lostCheck() []control.StatusCheck {
	c := control.StatusCheck{Name: "lost_space", Advisory: true}
	switch u, err := n.dir.Lost(); {
	case err != nil:
		c.Reason = "the data directory's lost/ cannot be read"
	case u.Entries == 0:
		return nil
	case max(u.Copies, u.Tails) >= u.Limit:
		c.Reason = storage.ErrLostFull.Error() + "; replicas that must discard data wait until then"
	case max(u.Copies, u.Tails) >= u.Limit/2:
		c.Reason = "lost/ has used half of storage.lost_limit: inspect its entries with `margay log dump`, then remove them"
	case u.Pending >= u.Limit/2:
		c.Reason = "lost/ has large copies that end in .pending: they are deleted as their shards are rebuilt on this broker; " +
			"inspect what remains with `margay log dump`, then remove it"
	default:
		c.OK = true
	}
	return []control.StatusCheck{c}
}

// notOpen describes why shards are not open. It names no log, because unauthenticated callers can
// read it.
func notOpen(r host.Report) string {
	var parts []string
	for _, s := range []struct {
		state host.State
		text  string
	}{{host.Opening, "are being opened"}, {host.Waiting, "failed and are being reopened"}, {host.NoRoom, "cannot open because no file descriptor is left"}} {
		if n := r.Shards[s.state]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d shards %s", n, s.text))
		}
	}
	if len(parts) == 0 {
		return "the node is starting or shutting down"
	}
	return strings.Join(parts, ", ")
}

// storedShards lists the shards in the data directory, whether or not the catalog knows them.
func (n *node) storedShards() ([]control.ShardRef, error) {
	stored, err := n.dir.List()
	refs := make([]control.ShardRef, len(stored))
	for i, ref := range stored {
		refs[i] = control.ShardRef(ref)
	}
	return refs, err
}
