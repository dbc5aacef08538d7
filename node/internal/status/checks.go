// SPDX-License-Identifier: Apache-2.0

package status

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"margay.dev/broker/host"
	"margay.dev/controlplane/identity"
	"margay.dev/router"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

// maxClockSkew is how far a shard's time may be ahead of the clock before the status reports it.
const maxClockSkew = 5 * time.Second

// Readyz serves the readiness probe. It fails if a check that is not advisory does.
func (n *Node) Readyz(w http.ResponseWriter, _ *http.Request) {
	checks := n.checks(n.Broker.Report())
	WriteReadiness(w, verdict(checks) != control.Unhealthy, checks...)
}

// WriteReadiness writes the response of a readiness probe.
func WriteReadiness(w http.ResponseWriter, ready bool, checks ...control.StatusCheck) {
	w.Header().Set("Content-Type", "application/json")
	if !ready {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"ready": ready, "checks": checks}) // the prober has gone
}

// checks are the named conditions of readiness, and those that only advise.
func (n *Node) checks(r host.Report) []control.StatusCheck {
	open := control.StatusCheck{Name: "shards_open", OK: n.Ready() && r.Ready}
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
		writable.OK = false
		writable.Reason = "writes have recently waited for seconds; check the disk"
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
	memory := control.StatusCheck{Name: "memory", OK: !n.Broker.LowOnMemory(), Advisory: true}
	if !memory.OK {
		memory.Reason = "the node is close to its memory limit and refuses publishes; see limits.memory"
	}
	certificate := identity.ExpiryCheck(n.CertificateExpiry(), n.Wall())
	own := []control.StatusCheck{open, disk, damage, writable, clock, memory, certificate, n.connectionsCheck()}
	return slices.Concat(own, n.lostCheck(), orphanCheck(r), n.RoleChecks())
}

// connectionsCheck only advises: a node that is full still serves the clients that it has.
func (n *Node) connectionsCheck() control.StatusCheck {
	c := control.StatusCheck{Name: "connections", Advisory: true}
	if why := n.Broker.Refusal(); why != "" {
		c.Reason = "new clients are refused: " + why
	} else if n.OutOfSockets() {
		c.Reason = "new clients are refused over TCP: the node has too many sockets; raise limits.tls_sockets, whose default is an eighth of the open file limit"
	}
	c.OK = c.Reason == ""
	return c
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
func (n *Node) lostCheck() []control.StatusCheck {
	c := control.StatusCheck{Name: "lost_space", Advisory: true}
	switch u, err := n.Dir.Lost(); {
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

// maxTopicsNamed bounds the length of a check's reason.
const maxTopicsNamed = 10

// retentionCheck names the topics whose retention has kept records because their origin is
// unknown. It is not among [Node.checks], because it names logs and probes need no token.
func (n *Node) retentionCheck() []control.StatusCheck {
	routes := n.Broker.Routes().Load()
	kept := map[string]int64{}
	for ref, records := range n.Broker.RecordsOfUnknownOrigin() {
		if l, found := routes.ByID(router.LogID(ref.Log)); found {
			kept[l.Name] += records
		}
	}
	return keptRecords(kept)
}

// keptRecords returns the check for the number of records that each topic has kept, if any has.
func keptRecords(kept map[string]int64) []control.StatusCheck {
	if len(kept) == 0 {
		return nil
	}
	var topics []string
	for _, name := range slices.Sorted(maps.Keys(kept)) {
		topics = append(topics, fmt.Sprintf("%s has kept %d records", name, kept[name]))
	}
	if len(topics) > maxTopicsNamed {
		topics = append(topics[:maxTopicsNamed], fmt.Sprintf("and so on for %d more topics", len(topics)-maxTopicsNamed))
	}
	reason := fmt.Sprintf("the retention of %s, because format versions below 4 did not store whether Kafka clients wrote them; "+
		"set the topic config %s to true to expire them all, or to false to keep them", strings.Join(topics, ", "), control.KafkaExpireUnknown)
	return []control.StatusCheck{{Name: "kafka_retention", Advisory: true, Reason: reason}}
}
