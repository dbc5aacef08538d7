// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"context"
	"errors"
	"time"

	"margay.dev/broker/internal/shards/leader"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file takes generations for lone copies, each of whose replicas leads a new one. In a cluster, the
// broker elects itself. A single node asks its control plane, and so does a broker whose shard has yet to be
// switched to elections. Either way, the shards that open together share one write.

var errNotGranted = errors.New("the control plane has not granted the shard to this node")

// reconcileLone applies a log's settings to its lone copy, and reports whether that needs a generation.
func (h *Host) reconcileLone(ref Ref, s *shardEntry, l *control.Log, a brokerapi.Assignment) (due bool) {
	switch {
	case s.replica != nil && leader.MustReopen(s.settings, l):
		s.close(code.New(code.Opening, "shard %d is reopening because the log's settings changed", ref.Shard).Retry(50 * time.Millisecond))
	case s.replica != nil:
		s.settings = l
		s.replica.Assign(l, a)
	case s.inUse(): // the log is reconciled again when that work ends
	case s.damaged != nil: // the files stay untouched for an operator
	case h.stopping:
	case h.cfg.Clock().Before(s.retry.At):
		h.retryAt(ref.Log, s.retry.At)
	default:
		s.settings = l
		s.opening = true
		h.opening++
		return true
	}
	return false
}

// takeGenerations takes a generation for each lone copy, and then starts their replicas.
func (h *Host) takeGenerations(ctx context.Context, refs []Ref) {
	var asking, electing []Ref
	known := map[Ref]brokerapi.Assignment{}
	for _, ref := range refs {
		if a := h.catalog.logs[ref.Log].assignments[ref.Shard]; a.Elects() && h.cluster != nil {
			electing = append(electing, ref)
			known[ref] = a
		} else {
			asking = append(asking, ref)
		}
	}
	h.startWith(ctx, asking, func(call context.Context) ([]brokerapi.Assignment, error) {
		led, err := h.cfg.ControlPlane.Lead(call, h.cfg.Node, asking)
		if err != nil && ctx.Err() == nil {
			h.log.Warn("the control plane did not assign leader generations; the shards stay closed", "shards", len(asking), "error", err)
		}
		return led, err
	})
	h.startWith(ctx, electing, func(context.Context) ([]brokerapi.Assignment, error) { return h.cluster.ElectSelf(electing, known) })
}

// startWith starts the lone copies for which lead returns a generation. It calls lead in the background.
func (h *Host) startWith(ctx context.Context, refs []Ref, lead func(context.Context) ([]brokerapi.Assignment, error)) {
	if len(refs) == 0 {
		return
	}
	h.spawn(func() func() {
		call, cancel := context.WithTimeout(ctx, controlTimeout)
		defer cancel()
		led, err := lead(call)
		if err == nil {
			h.awaitTime(call)
		}
		granted := make(map[Ref]brokerapi.Assignment, len(led))
		for _, a := range led {
			granted[a.Ref()] = a
		}
		return func() {
			for _, ref := range refs {
				s := h.entries[ref]
				if a, ok := granted[ref]; ok && err == nil && !h.stopping && h.time.HasTime() {
					h.startLone(s, a)
					continue
				}
				h.endOpening(ref)
				s.retry.Later(h.cfg.Clock(), feedMaxBackoff, cmp.Or(err, errNotGranted))
			}
		}
	})
}

// endOpening records that a shard's opening has succeeded or failed, and has its log reconciled.
func (h *Host) endOpening(ref Ref) {
	h.catalog.dirty[ref.Log] = true
	if s := h.entries[ref]; s.opening {
		s.opening = false
		h.opening--
	}
}
