// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"cmp"
	"time"

	"margay.dev/broker/internal/replication/peersession"
	"margay.dev/broker/replica"
)

// Network sends the replicas' messages. It implements [replica.Network].
type Network struct{ c *Cluster }

// Network returns the cluster's network.
func (c *Cluster) Network() Network { return Network{c} }

// Outbound implements [replica.Network].
func (n Network) Outbound(node string) replica.Session {
	if s := n.c.peers.Outbound(node); s != nil {
		return s.ID()
	}
	return replica.Session{}
}

// outbound returns the session with the given id, or nil if it has ended.
func (c *Cluster) outbound(id replica.Session) *peersession.Session {
	if s := c.peers.Outbound(id.Peer); s != nil && s.ID() == id {
		return s
	}
	return nil
}

// Send implements [replica.Network].
func (n Network) Send(to replica.Session, m *replica.Message) bool {
	if m.Kind.IsResponse() {
		return n.respond(to, m)
	}
	s := n.c.outbound(to)
	if s == nil {
		return false
	}
	sent := s.Send(m)
	if sent {
		n.c.Shipped.Add(float64(m.Bytes()))
	}
	return sent
}

// respond sends a response on the session of its request, and on no later one.
func (n Network) respond(to replica.Session, m *replica.Message) bool {
	p := n.c.peers.Peer(to.Peer)
	if p == nil {
		return false
	}
	s := p.Inbound()
	if s == nil || s.ID() != to {
		return false
	}
	return s.Respond(m)
}

// LastPing implements [replica.Network].
func (n Network) LastPing(id replica.Session) time.Duration {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.c.peers.LastPing(id)
}

const (
	defaultCopyRate = 128 << 20
	copyBurst       = 20 * time.Millisecond // how much unused time at the copy rate a later burst may use
)

// SetCopyRate replaces [ClusterConfig.CopyRate]. The time that earlier copies owe at the old rate is
// forgiven.
func (c *Cluster) SetCopyRate(bytesPerSecond int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if bytesPerSecond != c.copyRate {
		c.copyRate = bytesPerSecond
		c.copiedTill = 0
		c.wakeLeaders()
	}
}

// Pace implements [replica.Network].
func (n Network) Pace(bytes int) time.Duration {
	c := n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	cost := time.Duration(int64(bytes) * int64(time.Second) / cmp.Or(c.copyRate, defaultCopyRate))
	c.copiedTill = max(c.copiedTill, c.cfg.Boot()-copyBurst) + cost
	return c.copiedTill
}

// Connected implements [repair.Peers].
func (n Network) Connected(node string) bool { return n.Outbound(node) != replica.Session{} }

// Supplying implements [repair.Peers].
func (n Network) Supplying(node string, ref Ref) bool {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.c.peers.Peer(node).Supplying(ref)
}
