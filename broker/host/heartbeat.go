// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/broker/internal/disk/diskhealth"
	"margay.dev/broker/internal/replication/replicaloop"
	"margay.dev/internal/brokerapi"
)

// Heartbeat returns the host's current report to the control plane. It does not touch the disk.
func (h *Host) Heartbeat() brokerapi.Heartbeat {
	h.health.mu.Lock()
	hb := brokerapi.Heartbeat{Node: h.cfg.Node, Applied: h.health.applied}
	h.health.mu.Unlock()
	hb.ReadOnly = h.replicas.Drained()
	if h.space.KnownFull() {
		hb.Unfit = replicaloop.DiskFullReason
	} else if len(h.disk.Unwritable()) > 0 {
		hb.Unfit = "writes to the disk fail or hang"
	} else if h.disk.Slow() {
		hb.Unfit = diskhealth.SlowReason
	} else if h.cluster != nil {
		hb.Unfit = h.time.Fault()
	}
	if h.cluster != nil {
		h.cluster.Fill(&hb)
	}
	return hb
}

// HeartbeatChanged receives a value when a new heartbeat should be sent without delay. It is nil
// outside a cluster.
func (h *Host) HeartbeatChanged() <-chan struct{} {
	if h.cluster == nil {
		return nil
	}
	return h.cluster.Changed()
}

// AbsentPeers returns the names of the other brokers that have been silent for nine seconds.
func (h *Host) AbsentPeers() (names []string) {
	if h.cluster == nil {
		return nil
	}
	return h.cluster.AbsentPeers()
}
