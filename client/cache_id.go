// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// ID returns the id of the log that the cache's name refers to. A cache that is deleted and created
// again has a new id, and its versions start over. The result is cached until an operation finds
// that log deleted.
func (k *Cache) ID(ctx context.Context) (batch.LogID, error) {
	r, err := k.resolve(ctx)
	if err != nil {
		return batch.LogID{}, err
	}
	return r.info.Log, nil
}

// CacheCondition is a condition of [Cache.Put], [Cache.PutAsync] or [Cache.Delete].
type CacheCondition interface {
	PutOption
	DeleteOption
}

// IfCacheID applies a write only to the cache with the given [Cache.ID]. If the name refers to another
// cache, the write fails with [ErrDeleted] or [ErrNotFound]. Combine it with [IfVersion] if the version
// may be from before the cache was recreated.
func IfCacheID(id batch.LogID) CacheCondition {
	return condition(func(o *recordOptions) { o.log = &id })
}

// checkLog refuses a record that is meant for another log than the lane's.
func (l *lane) checkLog(rec *Record) *Error {
	p, r := l.p, l.r
	if id := rec.options.log; id != nil && *id != r.info.Log {
		p.drop(r) // the route may be the older of the two
		return code.New(code.Deleted, "write to %s: the write is for log %s, but the name refers to log %s", p.name, *id, r.info.Log)
	}
	return nil
}
