// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"sync"
	"sync/atomic"

	"margay.dev/broker/internal/shardloop"
	"margay.dev/broker/replica"
	"margay.dev/wire/control"
)

// Member is the cluster's entry for one replica of a replicated shard. The cluster queues the peers'
// messages in it and wakes the replica, but never calls it. It is safe for concurrent use.
type Member struct {
	ref     Ref
	cluster *Cluster
	wake    shardloop.Waker

	leading   atomic.Uint64 // generation that the replica leads, or zero
	stalledIn atomic.Uint64 // generation that the replica must stop leading; see [Cluster.depose]
	active    atomic.Bool   // the replica leads, or is preparing to
	granted   atomic.Bool   // a congested session may be waiting for the replica to send
	watch     leaderWatch   // guarded by Cluster.mu

	mu    sync.Mutex
	inbox []Received // messages for the next turn; the transport bounds them
	left  bool       // the replica has ended, and takes no more messages
}

// Received is a message from a peer.
type Received struct {
	From    replica.Session
	Message *replica.Message
	done    func() // may be nil
}

// Release reports to the transport that the message has been processed.
func (r Received) Release() {
	if r.done != nil {
		r.done()
	}
}

// NewMember returns the entry for a replica that is starting. name is the log's full name.
func (c *Cluster) NewMember(a control.Assignment, name string, wake shardloop.Waker) *Member {
	m := &Member{ref: a.Ref(), cluster: c, wake: wake, watch: leaderWatch{name: name, elects: a.Elects()}}
	m.active.Store(true) // opening the log may take long
	return m
}

// Join adds the entry to the cluster. The replica may be woken at once.
func (m *Member) Join() {
	c := m.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members[m.ref] = m
}

// Leave removes the entry and its part of the heartbeat, and releases the queued messages.
func (m *Member) Leave() {
	c := m.cluster
	c.mu.Lock()
	delete(c.members, m.ref)
	c.reports.Delete(m.ref)
	c.mu.Unlock()
	m.mu.Lock()
	m.left = true
	m.mu.Unlock()
	for _, in := range m.TakeMessages() {
		in.Release()
	}
}

// receive queues a message, and reports whether it did.
func (m *Member) receive(in Received) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.left {
		return false
	}
	m.inbox = append(m.inbox, in)
	m.wake.Signal()
	return true
}

// TakeMessages removes the queued messages. The caller must release each.
func (m *Member) TakeMessages() []Received {
	m.mu.Lock()
	defer m.mu.Unlock()
	inbox := m.inbox
	m.inbox = nil
	return inbox
}

// SetLeading records the generation that the replica leads, or zero.
func (m *Member) SetLeading(generation uint64) { m.leading.Store(generation) }

// SetActive records whether the replica leads or is preparing to. If an assignment names this process as
// the leader and its replica is not active, the cluster resigns for it.
func (m *Member) SetActive(active bool) { m.active.Store(active) }

// Deposed reports whether the cluster has resigned for the leader of a generation, whose disk stalled.
func (m *Member) Deposed(generation uint64) bool { return m.stalledIn.Load() == generation }

// Role is a replica's state at the end of a turn.
type Role struct {
	Assignment control.Assignment
	Following  replica.Session // session of the leader that the replica follows, if any
	Successor  string          // node to which the replica is handing over, if any
	Serving    bool            // the replica leads, and its opening has committed
}

// Report publishes the replica's role, and replaces its part of the heartbeat.
func (m *Member) Report(role Role, hb *control.Heartbeat) {
	c := m.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	m.watch.update(role)
	c.setReport(m.ref, hb)
}
