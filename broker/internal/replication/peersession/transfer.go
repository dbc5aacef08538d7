// SPDX-License-Identifier: Apache-2.0

package peersession

import (
	"slices"

	"margay.dev/broker/internal/replication/linkhealth"
	"margay.dev/wire/control"
)

// SmallAppend is the size up to which an append may overtake the backlog of other shards.
const SmallAppend = 64 << 10

// Outbox holds the requests that wait for an outbound session's link, by shard.
type Outbox interface {
	linkhealth.Link
	// Backlog reports whether a shard's requests wait for the link, and whether the link makes progress.
	Backlog(control.ShardRef) (waits, moving bool)
	// DiscardAppends drops a shard's waiting appends. Its leader must send no more in this generation.
	DiscardAppends(control.ShardRef)
}

// interleaver is implemented by a [Link] that can pass messages in pieces.
type interleaver interface {
	// Outbox returns nil if the peer has dialed the session.
	Outbox() Outbox
	// Supplying reports whether batches for a shard's repair are arriving.
	Supplying(control.ShardRef) bool
}

// Outbox returns the session's outbox, or nil if it has none. s may be nil.
func (s *Session) Outbox() Outbox {
	if s != nil {
		if link, ok := s.link.(interleaver); ok {
			return link.Outbox()
		}
	}
	return nil
}

// Supplying reports whether the peer's batches for a shard's repair are arriving. p may be nil.
func (p *Peer) Supplying(ref control.ShardRef) bool {
	if p == nil || p.Inbound() == nil {
		return false
	}
	link, ok := p.Inbound().link.(interleaver)
	return ok && link.Supplying(ref)
}

// InTransit reports whether a leader's batches wait for a link that makes progress. s may be nil.
func (s *Session) InTransit(leader Sender, ref control.ShardRef) bool {
	outbox := s.Outbox()
	if outbox == nil {
		return false
	}
	waits, moving := outbox.Backlog(ref)
	return moving && (waits || slices.Contains(s.queue.waiting, leader))
}

// MayOvertake reports whether a leader may send a small append ahead of those that wait in
// [Session.MaySend]. It may if it has no backlog of its own.
func (s *Session) MayOvertake(leader Sender, ref control.ShardRef) bool {
	if len(s.queue.waiting) == 0 || s.Outbox() == nil {
		return false
	}
	waits, _ := s.Outbox().Backlog(ref)
	return !waits && !slices.Contains(s.queue.waiting, leader)
}

// Links returns the peers to which this broker has a session, in no fixed order.
func (t *Table) Links() (peers []linkhealth.Peer) {
	for name, p := range t.peers {
		if p.Outbound() != nil {
			peers = append(peers, linkhealth.Peer{Name: name, Link: p.Outbound().Outbox(), Reported: float64(p.linkRate)})
		}
	}
	return peers
}
