// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// brokerEntry is a broker as Kafka clients see it.
type brokerEntry struct {
	id               int32
	name, host, rack string
	port             int32
}

// brokerID derives a broker's id from its name, so that all brokers agree on it.
func brokerID(name string) int32 { return control.KafkaBrokerID(name) }

// newBrokerEntry reports false if the broker has no Kafka listener.
func newBrokerEntry(n control.Node) (brokerEntry, bool) {
	host, text, _ := net.SplitHostPort(n.KafkaAddress) // after a failure, the port is empty
	port, err := strconv.ParseUint(text, 10, 16)
	return brokerEntry{id: brokerID(n.ID), name: n.ID, host: host, rack: n.Rack, port: int32(port)}, err == nil
}

// catalog holds what the routing table lacks: the brokers and the replica sets.
type catalog struct {
	self  control.Node
	probe func() []string // returns the unreachable brokers
	// withoutEpochs is set below [control.FormatTransactions]. A broker may then lack leader epochs, so all
	// report -1: a client that knows an epoch would send OffsetForLeaderEpoch to that broker, and stall.
	withoutEpochs atomic.Bool
	fields        atomic.Bool // the cluster has reached [control.FormatFields]

	mu          sync.Mutex
	brokers     []brokerEntry // replaced, never modified
	total       int           // brokers, including those without a Kafka listener
	replicas    map[batch.LogID]map[uint32]*control.Replication
	unreachable []string
	probedAt    time.Time
}

func newCatalog(cfg *Config) *catalog {
	c := &catalog{self: control.Node{ID: cfg.Node, KafkaAddress: cfg.Address}, probe: cfg.Broker.Unreachable}
	c.follow(&control.Change{Full: true})
	return c
}

func (c *catalog) follow(change *control.Change) {
	brokers := c.listBrokers(change.Nodes)
	c.withoutEpochs.Store(!change.ServesFormat(control.FormatTransactions))
	c.mu.Lock()
	defer c.mu.Unlock()
	if change.Format >= control.FormatFields {
		c.fields.Store(true)
	}
	c.brokers, c.total = brokers, max(len(change.Nodes), 1)
	if change.Full {
		c.replicas = map[batch.LogID]map[uint32]*control.Replication{}
	}
	for _, a := range change.Assignments {
		if c.replicas[a.Log] == nil {
			c.replicas[a.Log] = map[uint32]*control.Replication{}
		}
		c.replicas[a.Log][a.Shard] = a.Replication
	}
	for i := range change.Logs {
		if l := &change.Logs[i]; l.Deleted {
			delete(c.replicas, l.ID)
		}
	}
	for _, id := range change.Forgotten {
		delete(c.replicas, id)
	}
}

// listBrokers returns the brokers with a Kafka listener, by id. A broker serves before it is
// registered, so its id may collide with another's. The later name is then omitted.
func (c *catalog) listBrokers(nodes []control.Node) []brokerEntry {
	self := c.self
	var all []brokerEntry
	for _, n := range nodes {
		if n.ID == self.ID { // the catalog may have the address of an earlier run, or none
			self.Rack = n.Rack
		} else if b, ok := newBrokerEntry(n); ok {
			all = append(all, b)
		}
	}
	own, _ := newBrokerEntry(self) // Config.Validate has checked it
	all = append(all, own)
	slices.SortFunc(all, func(a, b brokerEntry) int { return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(a.name, b.name)) })
	return slices.CompactFunc(all, func(a, b brokerEntry) bool { return a.id == b.id })
}

// listeners returns the brokers that serve Kafka clients. The caller must not modify the result.
func (c *catalog) listeners() []brokerEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.brokers
}

// broker finds a broker that serves Kafka clients by its name.
func (c *catalog) broker(name string) (brokerEntry, bool) {
	for _, b := range c.listeners() {
		if b.name == name {
			return b, true
		}
	}
	return brokerEntry{}, false
}

func (c *catalog) brokerCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.total
}

// replication returns the replica set of a shard, or nil if it has one copy.
func (c *catalog) replication(log batch.LogID, shard uint32) *control.Replication {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.replicas[log][shard]
}

// down returns the brokers that were unreachable a moment ago. Asking the broker is not cheap.
func (c *catalog) down() []string {
	c.mu.Lock()
	names, stale := c.unreachable, time.Since(c.probedAt) > 250*time.Millisecond
	c.mu.Unlock()
	if stale {
		names = c.probe()
		c.mu.Lock()
		c.unreachable, c.probedAt = names, time.Now()
		c.mu.Unlock()
	}
	return names
}
