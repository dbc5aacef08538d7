// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"

	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/internal/replication/replicaloop"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

// This file starts a shard's replica, and follows it until it ends. A shard opens in these steps:
//
//  1. [Host.reconcile] finds that the catalog assigns the shard to this broker.
//  2. A member of a replicated shard starts at once, and takes part in its elections. A lone copy first
//     needs a generation; see generations.go.
//  3. The replica opens its log and leads, in its own turns; see package [replicaloop].
//  4. [Host.noteStatus] learns that the shard serves, and the next routing map has it.

// replicaSpec describes the next replica of a shard.
func (h *Host) replicaSpec(s *shardEntry, l *control.Log, a brokerapi.Assignment) replicaloop.Spec {
	onStatus := func(status replicaloop.Status) {
		h.inLoop(func() { h.noteStatus(a.Ref(), status) })
	}
	return replicaloop.Spec{Settings: l, Assignment: a, Leftover: s.leftover, OnStatus: onStatus}
}

func (h *Host) startMember(s *shardEntry, l *control.Log, a brokerapi.Assignment) {
	*s = shardEntry{replica: h.replicas.StartMember(h.replicaSpec(s, l, a), h.catalog.current), member: true}
	h.reapWhenDone(a.Ref(), s.replica)
}

func (h *Host) startLone(s *shardEntry, a brokerapi.Assignment) {
	s.replica = h.replicas.StartLone(h.replicaSpec(s, s.settings, a))
	s.leftover = replicaloop.Leftover{}
	h.reapWhenDone(a.Ref(), s.replica)
	if h.stepped != nil {
		h.stepped.queueOpening(a.Ref(), s.replica)
	}
}

func (h *Host) reapWhenDone(ref Ref, r *replicaloop.Replica) {
	if h.stepped != nil { // a simulation learns of the end from the turn
		return
	}
	h.spawn(func() func() {
		<-r.Done()
		return func() { h.reap(ref) }
	})
}

// noteStatus takes a replica's report.
func (h *Host) noteStatus(ref Ref, status replicaloop.Status) {
	s := h.entries[ref]
	h.catalog.dirty[ref.Log] = true
	s.status = status
	if status.Lost != "" {
		s.damaged = errors.New(status.Lost)
	}
	if status.Serving != nil {
		h.endOpening(ref)
		s.retry = logstore.Retry{}
	}
}

// reap removes a replica whose last turn has ended. The next reconciliation may start another.
func (h *Host) reap(ref Ref) {
	h.endOpening(ref)
	s := h.entries[ref]
	result, settings, served := s.replica.Result(), s.settings, s.status.Serving != nil
	*s = shardEntry{leftover: result.Leftover, retry: s.retry}
	switch {
	case result.Failure == nil:
	case result.Damaged:
		s.damaged = result.Failure
		s.retry = logstore.Retry{}
		h.log.Error("the shard's data is damaged: it stays closed and untouched", "log", settings.FullName(), "shard", ref.Shard, "error", result.Failure)
	default:
		if !served { // a shard that served has logged its failure
			h.log.Error("open shard", "log", settings.FullName(), "shard", ref.Shard, "error", result.Failure)
		}
		s.retry.Later(h.cfg.Clock(), maxBackoff, result.Failure)
	}
}

// Copy is a log that this broker has open, as a leader or a follower. The caller may only read it,
// and reads fail once the broker has closed it.
type Copy = replicaloop.Copy

// Copies returns the open logs, in order.
func (h *Host) Copies() (all []Copy) { return h.replicas.Copies() }

// CopyCount returns the number of shards that the broker has open, as leader or follower. Unlike
// [Host.Copies] it touches no log, so a hung disk does not block it.
func (h *Host) CopyCount() (n int) { return h.replicas.Len() }

// ReportDamage records damage found in one of the [Host.Copies]. The control plane replaces a damaged
// replica if the shard can do without it.
func (h *Host) ReportDamage(ref Ref, damage *storage.CorruptError) {
	h.replicas.ReportDamage(ref, damage)
}
