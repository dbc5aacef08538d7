// SPDX-License-Identifier: Apache-2.0

package host

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"margay.dev/broker/replica"
)

const (
	// roleLogTicks is the least interval between two writes of the role log.
	roleLogTicks = 10
	// maxRoleLines bounds the lines of one write. Further events are counted by kind only.
	maxRoleLines = 64
	// maxNamedShards is how many shards one line names.
	maxNamedShards = 5
)

// roleLog logs the changes of role and the votes of a broker's replicas. Events that differ only in
// their shard share a line, because the loss of a broker changes thousands of shards at once. It is
// safe for concurrent use.
type roleLog struct {
	mu        sync.Mutex
	lines     []roleLine // in the order of their first events
	quietTill int        // tick
}

type roleLine struct {
	event  replica.Event // without its generation
	count  int
	shards []string // the first few, as log/shard@generation
}

// add records an event of a shard of the named log.
func (l *roleLog) add(ref Ref, name string, e replica.Event) {
	generation := e.Generation
	e.Generation = 0
	l.mu.Lock()
	defer l.mu.Unlock()
	find := func() int { return slices.IndexFunc(l.lines, func(x roleLine) bool { return x.event == e }) }
	i := find()
	if i < 0 && len(l.lines) >= maxRoleLines { // a reason may name a file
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

// writeIfDue writes the pending lines, unless it has just written some. Only [Cluster.Tick] calls it.
func (l *roleLog) writeIfDue(log *slog.Logger, tick int) {
	if tick >= l.quietTill && l.write(log) {
		l.quietTill = tick + roleLogTicks
	}
}

// write logs the pending lines, and reports whether there were any.
func (l *roleLog) write(log *slog.Logger) bool {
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

// Observe implements [replica.Observer].
func (e replicaEnv) Observe(event replica.Event) {
	r := e.r
	// A member that is cut off from the leader polls every second, for as long as that lasts.
	if event.Kind == replica.DeclinedPoll {
		if slices.Contains(r.declined, event) {
			return
		}
		r.declined = slices.DeleteFunc(r.declined, func(old replica.Event) bool { return old.Peer == event.Peer })
		r.declined = append(r.declined, event)
	}
	r.roles.add(r.Ref, r.settings.FullName(), event)
}
