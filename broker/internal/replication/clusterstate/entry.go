// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"cmp"
	"sync"
	"sync/atomic"

	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
)

// Entry is the cluster's record of one replica of a replicated shard. The cluster queues the peers'
// messages in it and wakes the replica, but never calls it. It is safe for concurrent use.
type Entry struct {
	ref     Ref
	cluster *Cluster
	wake    shardloop.Waker

	leading   atomic.Uint64 // generation that the replica leads, or zero
	stalledIn atomic.Uint64 // generation that the replica must stop leading; see [Cluster.depose]
	active    atomic.Bool   // the replica leads, or is preparing to
	granted   atomic.Bool   // a congested session may be waiting for the replica to send
	watch     leaderWatch   // what is known of the shard's leader; guarded by Cluster.mu

	// Only the replica uses these. They spare it the cluster's lock in most turns.
	quietRole *Role // the last report, if it had nothing for the heartbeat
	described describedBroker

	mu    sync.Mutex
	inbox []Received // messages for the next turn; the transport bounds them
	left  bool       // the replica has ended, and takes no more messages
}

// Received is a message from a peer.
type Received struct {
	From    replica.Session
	Message *replica.Message
	done    func() // releases the transport's memory; may be nil
}

// Release reports to the transport that the message has been processed.
func (r Received) Release() {
	if r.done != nil {
		r.done()
	}
}

// NewEntry returns the entry for a replica that is starting. name is the log's full name.
func (c *Cluster) NewEntry(ref Ref, name string, wake shardloop.Waker) *Entry {
	e := &Entry{ref: ref, cluster: c, wake: wake, watch: leaderWatch{name: name}}
	e.active.Store(true) // opening the log may take long
	return e
}

// Join adds the entry to the cluster. The replica may be woken at once.
func (e *Entry) Join() {
	c := e.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries[e.ref] = e
	c.receivers.Store(e.ref, e)
}

// Leave removes the entry and its part of the heartbeat, and releases the queued messages.
func (e *Entry) Leave() {
	c := e.cluster
	c.mu.Lock()
	delete(c.entries, e.ref)
	c.receivers.Delete(e.ref)
	c.reports.Delete(e.ref)
	c.mu.Unlock()
	e.mu.Lock()
	e.left = true
	e.mu.Unlock()
	for _, in := range e.TakeMessages() {
		in.Release()
	}
}

// receive queues a message, and reports whether it did.
func (e *Entry) receive(in Received) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.left {
		return false
	}
	e.inbox = append(e.inbox, in)
	e.wake.Signal()
	return true
}

// TakeMessages removes the queued messages. The caller must release each.
func (e *Entry) TakeMessages() []Received {
	e.mu.Lock()
	defer e.mu.Unlock()
	inbox := e.inbox
	e.inbox = nil
	return inbox
}

// SetLeading records the generation that the replica leads, or zero.
func (e *Entry) SetLeading(generation uint64) { e.leading.Store(generation) }

// SetActive records whether the replica leads or is preparing to. If an assignment names this process as
// the leader and its replica is not active, the cluster resigns for it.
func (e *Entry) SetActive(active bool) { e.active.Store(active) }

// Deposed reports whether the cluster has resigned for the leader of a generation, whose disk stalled.
func (e *Entry) Deposed(generation uint64) bool { return e.stalledIn.Load() == generation }

// Role is a replica's state at the end of a turn.
type Role struct {
	Assignment brokerapi.Assignment
	Successor  string // node to which the replica is handing over, if any
	Serving    bool   // the replica leads, and its opening has committed
}

// Report publishes the replica's role, and replaces its part of the heartbeat. Only the replica calls it.
func (e *Entry) Report(role Role, hb *brokerapi.Heartbeat) {
	quiet := isEmptyHeartbeat(hb)
	if quiet && e.quietRole != nil && *e.quietRole == role {
		return // most turns change nothing
	}
	e.quietRole = nil
	if quiet {
		e.quietRole = new(role)
	}
	c := e.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	e.watch.update(role)
	c.setReport(e.ref, hb)
}

// leaderWatch is what the cluster knows about the leader of a member's shard.
type leaderWatch struct {
	name      string // the log's full name
	serving   bool   // this replica leads, and its opening has committed
	leader    string
	successor string
	alone     bool // the set has one member
}

func (w *leaderWatch) update(role Role) {
	a := role.Assignment
	w.serving = role.Serving
	w.leader = a.Leader
	w.successor = cmp.Or(role.Successor, a.Replication.Successor)
	w.alone = len(a.Replication.Members) == 1
}
