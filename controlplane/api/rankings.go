// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"margay.dev/wire/control"
)

const (
	// rankingLife is how long the later pages of a listing may use its ranking.
	rankingLife = 5 * time.Second
	// maxRankings bounds the rankings that are kept for each kind of listing.
	maxRankings = 8
)

// rankings keeps the results of the listings whose order depends on all of them, such as the logs by size.
// The first page always computes the results. Later pages reuse them, or reading all pages would take
// quadratic time. A short page of many logs uses the [standings] instead. The zero value is ready for use.
type rankings[Item, Summary any] struct {
	mu   sync.Mutex
	kept []*ranking[Item, Summary] // oldest first
}

// ranking is the whole result of a listing. It never changes once it is kept.
type ranking[Item, Summary any] struct {
	key     string
	began   time.Time
	items   []Item
	summary Summary
}

// page returns a page of the results that rank computes. The query must hold all parameters that
// affect them, and no pointers. itemKey is the key for [pageOf].
func (r *rankings[Item, Summary]) page(
	ctx context.Context, query any, in PageInput, itemKey func(Item) string, rank func() ([]Item, Summary),
) (page control.Matches[Item], summary Summary, err error) {
	// The grants are part of the key, because they decide what the results may show.
	key := fmt.Sprintf("%#v %#v", claimsOf(ctx).Grants, query)
	if found := r.find(key); found != nil && in.Cursor != "" {
		page, err = pageOf(found.items, in, itemKey)
		return page, found.summary, err
	}
	fresh := &ranking[Item, Summary]{key: key, began: time.Now()}
	fresh.items, fresh.summary = rank()
	page, err = pageOf(fresh.items, in, itemKey)
	if page.Next != "" && ctx.Err() == nil { // a cancelled request has not waited for the brokers
		r.keep(fresh)
	}
	return page, fresh.summary, err
}

// find returns the ranking with the key that began last, or nil. So no page is older than its first page.
func (r *rankings[Item, Summary]) find(key string) (latest *ranking[Item, Summary]) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, k := range r.kept {
		if k.key != key {
			continue
		}
		if latest == nil || !k.began.Before(latest.began) {
			latest = k
		}
	}
	return latest
}

func (r *rankings[Item, Summary]) keep(fresh *ranking[Item, Summary]) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.kept) == maxRankings {
		r.kept = slices.Delete(r.kept, 0, 1)
	}
	r.kept = append(r.kept, fresh)
	// The timer must not refer to the ranking, or it would keep an evicted one in memory.
	began := fresh.began
	time.AfterFunc(rankingLife, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.kept = slices.DeleteFunc(r.kept, func(k *ranking[Item, Summary]) bool { return !k.began.After(began) })
	})
}
