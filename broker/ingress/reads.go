// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"errors"
	"slices"
	"sync"
	"weak"

	"margay.dev/broker/cache"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

const (
	// fewKeys is the largest Get served on the lane's own goroutine, which is faster than waking
	// another. Larger ones would delay the lane's later requests.
	fewKeys = 16
	// cachedKeys replaces fewKeys if the value cache has all the values, so that no read waits for a disk.
	cachedKeys = 64
	// maxAsync limits a connection's asynchronous requests.
	maxAsync = 256
	// laneLists and allLists limit concurrent large reads per lane and per server. Each may hold a
	// 4 MiB response.
	laneLists = 2
	allLists  = 32
	// smallResponse is the largest response that is copied into the lane's queue. Larger ones are
	// written directly.
	smallResponse     = 32 << 10
	keepBody          = 64 << 10
	maxPooledResponse = 1 << 20
)

// getState holds the reusable state of one Get.
type getState struct {
	body   []byte
	asks   wire.Get
	getter cache.Getter
}

var (
	getStates      = sync.Pool{New: func() any { return new(getState) }}
	pagers         = sync.Pool{New: func() any { return new(cache.Pager) }}
	largeResponses = sync.Pool{New: func() any { return new([]byte) }}
)

func (g *getState) done() {
	if cap(g.body) <= keepBody {
		getStates.Put(g)
	}
}

// get serves a Get, inline if it need not wait, and has few keys or only cached values.
func (l *lane) get(ctx context.Context, h wire.Header) error {
	g := getStates.Get().(*getState)
	body, err := l.lane.AppendBody(g.body[:0])
	if err != nil {
		return err
	}
	g.body = body
	if err := wire.ParseFrame(h, &g.asks, body); err != nil {
		g.done()
		return l.lane.Send(l.frameError(h.Corr, badFrame(err)))
	}
	s, err := l.mayGet(&g.asks)
	if err == nil {
		err = l.requireHome(ctx, s, noHomeReads)
	}
	if err != nil {
		g.done()
		return l.lane.Send(l.frameError(h.Corr, err))
	}
	reached := cache.Reached(s, g.asks.AtLeast)
	if reached && len(g.asks.Keys) <= fewKeys {
		defer g.done()
		return l.got(ctx, h.Corr, s, g)
	}
	if reached && len(g.asks.Keys) <= cachedKeys {
		if got := g.getter.GetCached(ctx, s, &g.asks); got != nil {
			defer g.done()
			return l.respondToGet(h.Corr, s, func() (*wire.Got, error) { return got, nil })
		}
	}
	return l.async(h.Corr, func() {
		defer g.done()
		if !reached {
			if err := cache.Await(ctx, s, &g.asks); err != nil {
				l.sendError(h.Corr, code.From(err))
				return
			}
		}
		if len(g.asks.Keys) > fewKeys {
			if !l.acquireReadPermit(ctx) {
				return
			}
			defer l.releaseReadPermit()
		}
		_ = l.got(ctx, h.Corr, s, g) // fails only if the lane is broken
	})
}

// got reads the keys and sends the response.
func (l *lane) got(ctx context.Context, corr uint64, s *host.Shard, g *getState) error {
	return l.respondToGet(corr, s, func() (*wire.Got, error) { return g.getter.Get(ctx, s, &g.asks) })
}

// respondToGet sends the result of read, unless a quota or the shard's state refuses it.
func (l *lane) respondToGet(corr uint64, s *host.Shard, read func() (*wire.Got, error)) error {
	response, err := metered(l, s, func() (wire.Frame, error) {
		got, err := read()
		if err != nil {
			return nil, err
		}
		return l.withoutLargeValues(got), nil
	})
	if err = checkRead(s, err); err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	l.conn.srv.metrics.countRead(readGet, recordsIn(response))
	return l.respond(corr, response)
}

// respond sends a response that may be large. It blocks if the client reads slowly.
func (l *lane) respond(corr uint64, f wire.Frame) error {
	size := f.Size()
	if size <= smallResponse {
		if err := l.lane.SendFrame(corr, f); !errors.Is(err, session.ErrLaneFull) {
			return err
		}
	}
	buf := largeResponses.Get().(*[]byte)
	*buf = wire.AppendFrame(slices.Grow((*buf)[:0], wire.HeaderSize+size), corr, f)
	err := l.lane.Write(*buf)
	if err == nil && size <= maxPooledResponse {
		largeResponses.Put(buf)
	}
	return err
}

// list serves a List asynchronously, because it may need thousands of disk reads.
func (l *lane) list(ctx context.Context, corr uint64, f *wire.List) error {
	s, err := l.mayRead(f.Log, f.Shard, f.Filter)
	if err == nil {
		err = l.requireHome(ctx, s, noHomeReads)
	}
	if err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	return l.async(corr, func() {
		if !l.acquireReadPermit(ctx) {
			return
		}
		defer l.releaseReadPermit()
		f.Limit = l.pageLimit(s, f.Limit)
		pager := pagers.Get().(*cache.Pager)
		defer pagers.Put(pager)
		response, err := metered(l, s, func() (*wire.Listed, error) { return l.conn.srv.readAhead.List(ctx, pager, s, f) })
		if err = checkRead(s, err); err != nil {
			l.sendError(corr, code.From(err))
			return
		}
		l.conn.srv.metrics.countRead(readList, len(response.Entries))
		_ = l.respond(corr, response) // fails only if the lane is broken
	})
}

// count serves a Count asynchronously, because it may scan millions of keys.
func (l *lane) count(ctx context.Context, corr uint64, f *wire.Count) error {
	s, err := l.mayRead(f.Log, f.Shard, f.Filter)
	if err == nil {
		err = l.requireHome(ctx, s, noHomeReads)
	}
	if err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	return l.async(corr, func() {
		if !l.acquireReadPermit(ctx) {
			return
		}
		defer l.releaseReadPermit()
		response, err := metered(l, s, func() (*wire.Counted, error) { return cache.Count(ctx, s, f) })
		if err = checkRead(s, err); err != nil {
			l.sendError(corr, code.From(err))
			return
		}
		l.conn.srv.metrics.countRead(readCount, 0)
		_ = l.respond(corr, response)
	})
}

// async serves a request on its own goroutine, so that later requests do not wait for it.
func (l *lane) async(corr uint64, work func()) error { return l.asyncUpTo(maxAsync, corr, work) }

// asyncUpTo is like async, with another limit on the connection's asynchronous requests.
func (l *lane) asyncUpTo(limit int, corr uint64, work func()) error {
	c := l.conn
	if int(c.async.Add(1)) > limit {
		c.async.Add(-1)
		return l.lane.Send(l.frameError(corr, code.New(code.TooMany, "the connection has reached its limit of %d concurrent requests", limit).
			Retry(retryOpening))) // without DetailLimit, so that clients keep retrying
	}
	c.lanes.Go(func() {
		defer c.async.Add(-1)
		work()
	})
	return nil
}

// acquireReadPermit waits for a permit for a large read. It returns false if the connection has ended.
func (l *lane) acquireReadPermit(ctx context.Context) bool {
	select {
	case l.lists <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	select {
	case l.conn.srv.lists <- struct{}{}:
		return true
	case <-ctx.Done():
		<-l.lists
		return false
	}
}

func (l *lane) releaseReadPermit() {
	<-l.conn.srv.lists
	<-l.lists
}

// mayReadLog checks that the caller may read at least some keys of a log, usually from the cache.
func (l *lane) mayReadLog(m *router.Map, id batch.LogID) (*granted, error) {
	x, claims := &l.reads, l.conn.claims.Load()
	if x.table.Value() == m && x.claims == claims && x.id == id && x.err == nil {
		return x, nil
	}
	rl, found := m.ByID(router.LogID(id))
	*x = granted{table: weak.Make(m), claims: claims, id: id}
	x.limited, x.err = l.mayReadOf(claims, rl, found)
	return x, x.err
}

// mayReadOf checks the read or subscribe grant. Limited reports whether it covers only some keys.
func (l *lane) mayReadOf(claims *token.Claims, rl *router.Log, found bool) (limited bool, err error) {
	return l.grantedOf(claims, rl, found, token.Read, token.Subscribe)
}

// grantedOf accepts either the cache action, which covers all keys, or the equivalent log action,
// which may be limited to some.
func (l *lane) grantedOf(claims *token.Claims, rl *router.Log, found bool, onCaches, action token.Action) (limited bool, err error) {
	if found && isCache(rl) && claims.Allows(onCaches, rl.Name) {
		return false, nil
	}
	if err := l.allowed(claims, rl, found, action); err != nil {
		return false, err
	}
	return !claims.AllowsKey(action, rl.Name, nil), nil
}

func isCache(rl *router.Log) bool {
	info := infoOf(rl)
	return info != nil && info.Keep == control.KeepNewest
}

// mayGet authorizes a Get's keys and resolves its shard.
func (l *lane) mayGet(f *wire.Get) (*host.Shard, error) {
	m := l.conn.srv.cfg.Table.Load()
	x, err := l.mayReadLog(m, f.Log)
	if err != nil {
		return nil, err
	}
	if x.limited {
		rl, _ := m.ByID(router.LogID(f.Log)) // it was found
		for _, key := range f.Keys {
			if !x.claims.AllowsKey(token.Subscribe, rl.Name, key) {
				return nil, code.New(code.PermissionDenied, "the token does not grant reading the key %.100q of %s", key, rl.Name)
			}
		}
	}
	s, refused := l.led(m, f.Log, f.Shard)
	if refused != nil {
		return nil, refused
	}
	return s, checkKeyed(s)
}

// mayRead authorizes a key filter and resolves the shard.
func (l *lane) mayRead(id batch.LogID, n uint32, f wire.Filter) (*host.Shard, error) {
	m := l.conn.srv.cfg.Table.Load()
	x, err := l.mayReadLog(m, id)
	if err != nil {
		return nil, err
	}
	if x.limited {
		rl, _ := m.ByID(router.LogID(id)) // it was found
		if err := mayFilter(x.claims, rl.Name, filtersOf(f)); err != nil {
			return nil, err
		}
	}
	s, refused := l.led(m, id, n)
	if refused != nil {
		return nil, refused
	}
	return s, checkKeyed(s)
}

// checkKeyed refuses a read by key of a tiered shard. It must precede the survey, which reads the whole log.
func checkKeyed(s *host.Shard) error {
	if s.Tiered() {
		return shard.ErrTieredKeys()
	}
	return nil
}

// filtersOf converts a key filter to subscription filters, where none means all keys.
func filtersOf(f wire.Filter) []wire.Filter {
	if f.Kind == wire.FilterAll {
		return nil
	}
	return []wire.Filter{f}
}
