// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"errors"
	"time"

	"margay.dev/kafka/internal/groupstore"
	"margay.dev/wire/code"
)

// query is like call, for a request that responds at once, and whose changes need not be stored.
//
// A read-only site refuses the write of rule 1, so it can load no group. The request then runs on a private
// copy of the committed keys. That copy admits no member and no commit, so it need not fence anyone.
func query[T any](ctx context.Context, s *Shard, n groupstore.Name, request func(a *actor, respond func(T))) (T, int16) {
	result, err := callOrFail(ctx, s, n, request)
	if !errors.Is(err, code.ReadOnly) {
		return result, codeOf(err)
	}
	a := &actor{shard: s, name: n, now: time.Now(), changed: map[groupstore.Partition]*groupstore.Offset{}}
	err = a.loadWithoutFencing(ctx)
	if err == nil {
		request(a, func(response T) { result = response })
	}
	return result, codeOf(err)
}

func (a *actor) loadWithoutFencing(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if a.stored, err = a.shard.store.Head(ctx, a.name); err != nil {
		return err
	}
	if err := a.readKeys(ctx); err != nil {
		return err
	}
	return a.confirm(ctx) // a write that was accepted before the mode may have committed between the reads
}
