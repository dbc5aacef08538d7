// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"sync"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/router"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// The control plane adds shards to a log only after every broker has applied its announcement. From
// the announcement on, a broker therefore:
//
//  1. treats the log as scattered (see scatter.go), because a key's old records stay where they are;
//  2. reports the number of shards with each Newest, so that a reader asks all of them;
//  3. reports it with each command for a queue's groups (see adoption.go).

// keysMoved reports whether shards have been added to a log, or are about to be.
func keysMoved(info *control.Log) bool { return info != nil && info.FirstShards != 0 }

// logOf returns the catalog's description of a log, or nil if m lacks it.
func logOf(m *router.Map, id batch.LogID) *control.Log {
	rl, _ := m.ByID(router.LogID(id))
	return infoOf(rl)
}

// shardsToAsk returns the value of [wire.Newest.Shards] for a read of s.
func (s *Server) shardsToAsk(read *host.Shard) (uint32, error) {
	switch info := logOf(s.cfg.Table.Load(), read.Ref.Log); {
	case !keysMoved(info):
		return 0, nil
	case info.NextShards != 0 && s.cfg.Peers != nil: // other brokers may store records in them already
		return 0, code.New(code.Unavailable, "shards are being added to the log").Retry(retryOpening)
	default:
		return uint32(info.Shards), nil
	}
}

// endWatchesIfGrown ends the lane's watches once the log grows. The caller must call stop.
func (l *lane) endWatchesIfGrown(id batch.LogID) (stop func()) {
	return l.conn.srv.onKeysMoved(id, func() { l.conn.cancelSubscription(l.lane, shard.ErrKeysMoved(noWatches)) })
}

// growthWaiters holds the lanes that must end when their log grows. One goroutine follows the routing
// table for all of them. The zero value is ready.
type growthWaiters struct {
	mu    sync.Mutex
	byLog map[batch.LogID]map[*func()]struct{}
}

// onKeysMoved calls f once keysMoved holds for a log, unless stop is called first. f must not block.
func (s *Server) onKeysMoved(id batch.LogID, f func()) (stop func()) {
	w := &s.growth
	w.mu.Lock()
	if w.byLog == nil {
		w.byLog = map[batch.LogID]map[*func()]struct{}{}
	}
	if w.byLog[id] == nil {
		w.byLog[id] = map[*func()]struct{}{}
	}
	w.byLog[id][&f] = struct{}{}
	w.mu.Unlock()
	if keysMoved(logOf(s.cfg.Table.Load(), id)) { // since the request was admitted
		f()
	}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.byLog[id], &f)
		if len(w.byLog[id]) == 0 {
			delete(w.byLog, id)
		}
	}
}

// run notifies the waiters until ctx ends.
func (w *growthWaiters) run(ctx context.Context, table *router.Table) {
	for {
		changed := table.Changed()
		for _, f := range w.take(table.Load()) {
			f()
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// take removes and returns the waiters whose logs have grown.
func (w *growthWaiters) take(m *router.Map) (due []func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, waiters := range w.byLog {
		if !keysMoved(logOf(m, id)) {
			continue
		}
		for f := range waiters {
			due = append(due, *f)
		}
		delete(w.byLog, id)
	}
	return due
}
