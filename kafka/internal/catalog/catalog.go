// SPDX-License-Identifier: Apache-2.0

// Package catalog presents the broker's copy of the catalog in Kafka's terms: brokers, topics, replicas and
// leader epochs. It checks no grants; package user does.
package catalog

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/epoch"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Broker is a broker as Kafka clients see it.
type Broker struct {
	ID               int32
	Name, Host, Rack string
	Port             int32
}

// BrokerID derives a broker's id from its name, so that all brokers agree on it.
func BrokerID(name string) int32 { return control.KafkaBrokerID(name) }

// NewBroker reports false if the broker has no Kafka listener.
func NewBroker(n brokerapi.Node) (Broker, bool) {
	host, text, _ := net.SplitHostPort(n.KafkaAddress) // after a failure, the port is empty
	port, err := strconv.ParseUint(text, 10, 16)
	return Broker{ID: BrokerID(n.ID), Name: n.ID, Host: host, Rack: n.Rack, Port: int32(port)}, err == nil
}

// Source is the part of kafka.Broker that a [Catalog] reads.
type Source interface {
	Routes() *router.Table
	Unreachable() []string
	Generations(ctx context.Context, shard control.ShardRef) ([]batch.GenerationStart, error)
	Standalone() bool
}

// Catalog holds what the routing table lacks: the brokers and the replica sets. It is safe for concurrent use.
type Catalog struct {
	self   brokerapi.Node
	source Source

	mu          sync.Mutex
	brokers     []Broker // the brokers with a Kafka listener; the slice is replaced, never modified
	total       int      // number of brokers, including those without a Kafka listener
	replicas    map[batch.LogID]map[uint32]*brokerapi.Replication
	unreachable []string
	probedAt    time.Time
	readOnly    control.ReadOnly
}

// New returns the catalog of the broker self, whose Kafka address must be valid.
func New(self brokerapi.Node, s Source) *Catalog {
	c := &Catalog{self: self, source: s}
	c.Follow(&brokerapi.Change{Full: true})
	return c
}

// Node returns this broker's name.
func (c *Catalog) Node() string { return c.self.ID }

// Routes returns the broker's routing table.
func (c *Catalog) Routes() *router.Table { return c.source.Routes() }

// ReadOnly returns the refusal of a read-only site, or nil if the site accepts changes.
func (c *Catalog) ReadOnly() *code.Error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.readOnly.Refusal()
}

// Follow applies a change. It does not block.
func (c *Catalog) Follow(change *brokerapi.Change) {
	brokers := c.listBrokers(change.Nodes)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readOnly = change.ReadOnly
	c.brokers, c.total = brokers, max(len(change.Nodes), 1)
	if change.Full {
		c.replicas = map[batch.LogID]map[uint32]*brokerapi.Replication{}
	}
	for _, a := range change.Assignments {
		if c.replicas[a.Log] == nil {
			c.replicas[a.Log] = map[uint32]*brokerapi.Replication{}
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
func (c *Catalog) listBrokers(nodes []brokerapi.Node) []Broker {
	self := c.self
	var all []Broker
	for _, n := range nodes {
		if n.ID == self.ID { // the catalog may have the address of an earlier run, or none
			self.Rack = n.Rack
		} else if b, ok := NewBroker(n); ok {
			all = append(all, b)
		}
	}
	own, _ := NewBroker(self) // New requires a valid address
	all = append(all, own)
	slices.SortFunc(all, func(a, b Broker) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Name, b.Name)) })
	return slices.CompactFunc(all, func(a, b Broker) bool { return a.ID == b.ID })
}

// Listeners returns the brokers that serve Kafka clients. The caller must not modify the result.
func (c *Catalog) Listeners() []Broker {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.brokers
}

// Broker finds a broker that serves Kafka clients by its name.
func (c *Catalog) Broker(name string) (Broker, bool) {
	for _, b := range c.Listeners() {
		if b.Name == name {
			return b, true
		}
	}
	return Broker{}, false
}

// BrokerCount returns the number of brokers, including those without a Kafka listener.
func (c *Catalog) BrokerCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.total
}

// Replication returns the replica set of a shard, or nil if it has one copy.
func (c *Catalog) Replication(log batch.LogID, shard uint32) *brokerapi.Replication {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.replicas[log][shard]
}

// Down returns the brokers that were unreachable a moment ago. Asking the broker is not cheap.
func (c *Catalog) Down() []string {
	c.mu.Lock()
	names, stale := c.unreachable, time.Since(c.probedAt) > 250*time.Millisecond
	c.mu.Unlock()
	if stale {
		names = c.source.Unreachable()
		c.mu.Lock()
		c.unreachable, c.probedAt = names, time.Now()
		c.mu.Unlock()
	}
	return names
}

// Standalone reports whether this broker is a single node, whose restarts skip generations.
func (c *Catalog) Standalone() bool { return c.source.Standalone() }

// Scale returns the mapping from a topic's generations to leader epochs.
func (c *Catalog) Scale(t Topic) epoch.Scale {
	return epoch.NewScale(t.CreatedAt, c.Standalone())
}

// LeaderEpoch returns the current epoch of a partition that exists, as far as this broker knows.
func (c *Catalog) LeaderEpoch(t Topic, partition int32) int32 {
	return c.Scale(t).Of(t.Routes[partition].Generation)
}

// CommittedEpoch returns the leader epoch to report with a committed offset. It drops one above the
// partition's, because clients would ignore every leader below it.
func (c *Catalog) CommittedEpoch(t Topic, partition, stored int32) int32 {
	if partition < 0 || int(partition) >= len(t.Routes) || stored > c.LeaderEpoch(t, partition) {
		return epoch.None
	}
	return stored
}

// History returns the epochs of a shard that this broker leads. It checks no grant.
func (c *Catalog) History(ctx context.Context, t Topic, shard uint32) (epoch.History, error) {
	ctx, cancel := context.WithTimeout(ctx, protocol.LookupTimeout)
	defer cancel()
	starts, err := c.source.Generations(ctx, control.ShardRef{Log: t.ID, Shard: shard})
	return epoch.History{Scale: c.Scale(t), Starts: starts}, err
}
