// SPDX-License-Identifier: Apache-2.0

package routing

import (
	"margay.dev/wire"
	"margay.dev/wire/batch"
)

// shardWatch is one call of [Router.WatchShards] or [Router.WatchDeletion]. Router.mu guards it.
type shardWatch struct {
	known   int
	grown   func(shards int) // nil for a deletion
	deleted func()           // nil for growth
}

// WatchShards calls grown in a new goroutine whenever the log is found to have more shards than
// before, starting from known. Calls may overlap. The caller must call stop.
func (r *Router) WatchShards(log batch.LogID, known int, grown func(shards int)) (stop func()) {
	return r.watch(log, &shardWatch{known: known, grown: grown})
}

// WatchDeletion calls deleted in a new goroutine if a single node reports that the log is gone, or that the
// client may no longer look it up. In a cluster, a deletion moves the log's targets instead. The caller must
// call stop.
func (r *Router) WatchDeletion(log batch.LogID, deleted func()) (stop func()) {
	if r.Clustered() {
		return func() {}
	}
	return r.watch(log, &shardWatch{deleted: deleted})
}

func (r *Router) watch(log batch.LogID, w *shardWatch) (stop func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.watches[log] == nil {
		r.watches[log] = map[*shardWatch]struct{}{}
	}
	r.watches[log][w] = struct{}{}
	l := r.followed(log)
	r.notifyWatch(w, l.count)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.watches[log], w)
		if len(r.watches[log]) == 0 {
			delete(r.watches, log)
		}
	}
}

// noteCount records a log's number of shards at a catalog version. The caller holds r.mu.
func (r *Router) noteCount(log batch.LogID, l *logRoutes, version uint64, shards int) {
	if version < l.version && shards <= l.count { // only a restore, with a higher version, lowers it
		return
	}
	l.count = shards
	for w := range r.watches[log] {
		r.notifyWatch(w, shards)
	}
}

func (r *Router) notifyWatch(w *shardWatch, shards int) {
	if w.grown != nil && shards > w.known && r.ctx.Err() == nil {
		w.known = shards
		r.wg.Go(func() { w.grown(shards) })
	}
}

// Outdated reports whether another broker has reported more shards than a lookup, in a later catalog.
func (r *Router) Outdated(info *wire.LogInfo) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.logs[info.Log]
	return r.Clustered() && l != nil && l.count > len(info.Shards) && l.version > info.MapVersion
}

// updateSingle applies the routes that a single node has pushed. Only their number matters. The
// caller holds r.mu.
func (r *Router) updateSingle(l *logRoutes, f *wire.Routes) {
	if len(f.Shards) > 0 {
		r.noteCount(f.Log, l, f.MapVersion, len(f.Shards)) // one lane reports them, in order
		return
	}
	delete(r.logs, f.Log)
	r.announce(wire.Follow{Log: f.Log, Stop: true})
	for w := range r.watches[f.Log] {
		if w.deleted != nil && r.ctx.Err() == nil {
			r.wg.Go(w.deleted)
		}
	}
}
