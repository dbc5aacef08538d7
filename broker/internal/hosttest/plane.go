// SPDX-License-Identifier: Apache-2.0

package hosttest

import (
	"context"
	"sync"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// Plane is an in-memory control plane with one node. Its generations only increase.
type Plane struct {
	mu      sync.Mutex
	snap    brokerapi.Snapshot
	changed chan struct{}
	gens    map[control.ShardRef]uint64
}

// NewPlane returns a control plane with the logs, at the newest format version.
func NewPlane(logs ...control.Log) *Plane {
	p := &Plane{changed: make(chan struct{}), gens: map[control.ShardRef]uint64{}}
	p.snap.Cluster = "c1"
	p.snap.Format = control.NewestFormat()
	p.Set(logs...)
	return p
}

// Set changes the catalog to these logs.
func (p *Plane) Set(logs ...control.Log) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.snap.Version++
	p.snap.Logs = logs
	p.snap.Nodes = []brokerapi.Node{{ID: node, Address: "127.0.0.1:1"}}
	p.snap.Assignments = nil
	for _, l := range logs {
		for i := range l.Shards {
			if !l.Deleted {
				p.snap.Assignments = append(p.snap.Assignments, brokerapi.Assignment{Log: l.ID, Shard: uint32(i), Leader: node})
			}
		}
	}
	close(p.changed)
	p.changed = make(chan struct{})
}

// SetFormat changes the catalog's format version, and no log.
func (p *Plane) SetFormat(version control.Format) {
	p.mu.Lock()
	p.snap.Format = version
	logs := p.snap.Logs
	p.mu.Unlock()
	p.Set(logs...)
}

// Watch implements host.ControlPlane.
func (p *Plane) Watch(ctx context.Context, after uint64) (brokerapi.Snapshot, error) {
	for {
		p.mu.Lock()
		s, changed := p.snap, p.changed
		p.mu.Unlock()
		if s.Version > after {
			return s, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return brokerapi.Snapshot{}, ctx.Err()
		}
	}
}

// Lead implements host.ControlPlane.
func (p *Plane) Lead(_ context.Context, node string, refs []control.ShardRef) ([]brokerapi.Assignment, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []brokerapi.Assignment
	for _, r := range refs {
		p.gens[r]++
		out = append(out, brokerapi.Assignment{Log: r.Log, Shard: r.Shard, Leader: node, Generation: p.gens[r]})
	}
	return out, nil
}

// Forget implements host.ControlPlane.
func (p *Plane) Forget(context.Context, ...batch.LogID) error { return nil }

// Log returns a log with default settings, changed by edit.
func Log(edit func(*control.Log)) control.Log {
	l := control.Log{ID: batch.NewLogID(), Name: "orders"}
	l.SetDefaults()
	if edit != nil {
		edit(&l)
	}
	return l
}
