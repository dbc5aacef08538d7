// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"margay.dev/broker/replica"
	"margay.dev/wire/control"
)

const (
	// quietTicks is the least interval between two writes of the role log.
	quietTicks = 10
	// maxLines bounds the lines of one write. Further events are counted by kind only.
	maxLines = 64
	// maxNamedShards is how many shards one line names.
	maxNamedShards = 5
)

// RoleLog logs the changes of role and the votes of a broker's replicas, at a bounded rate.
// The loss of a broker changes thousands of shards at once, so events that differ
// only in their shard share a line. The zero value is ready, and safe for concurrent use.
type RoleLog struct {
	mu        sync.Mutex
	lines     []roleLine // pending lines, in the order of their first events
	quietTill int        // tick before which WriteIfDue writes nothing
}

type roleLine struct {
	event  replica.Event // what the line's events share; its generation is zero
	count  int
	shards []string // the first few shards, each as log/shard@generation
}

// Add records an event of a shard of the named log.
func (l *RoleLog) Add(ref control.ShardRef, name string, e replica.Event) {
	generation := e.Generation
	e.Generation = 0
	l.mu.Lock()
	defer l.mu.Unlock()
	find := func() int { return slices.IndexFunc(l.lines, func(x roleLine) bool { return x.event == e }) }
	i := find()
	if i < 0 && len(l.lines) >= maxLines { // a reason may name a file
		e = replica.Event{Kind: e.Kind, Reason: "various"}
		i = find()
	}
	if i < 0 {
		i, l.lines = len(l.lines), append(l.lines, roleLine{event: e})
	}
	line := &l.lines[i]
	line.count++
	if len(line.shards) < maxNamedShards {
		line.shards = append(line.shards, fmt.Sprintf("%s/%d@%d", name, ref.Shard, generation))
	}
}

// WriteIfDue writes the pending lines, unless it has just written some. Its calls must not overlap.
func (l *RoleLog) WriteIfDue(log *slog.Logger, tick int) {
	if tick >= l.quietTill && l.Write(log) {
		l.quietTill = tick + quietTicks
	}
}

// Write logs the pending lines, and reports whether there were any.
func (l *RoleLog) Write(log *slog.Logger) bool {
	l.mu.Lock()
	lines := l.lines
	l.lines = nil
	l.mu.Unlock()
	for _, line := range lines {
		var attrs []any
		if line.event.Peer != "" {
			attrs = append(attrs, "peer", line.event.Peer)
		}
		if line.event.Reason != "" {
			attrs = append(attrs, "reason", line.event.Reason)
		}
		log.Info("replica "+line.event.Kind.String(), append(attrs, "count", line.count, "shards", line.shards)...)
	}
	return len(lines) > 0
}
