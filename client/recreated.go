// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"iter"
	"slices"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// byName runs an operation on the log that the publisher's name refers to. If the cached log turns
// out to have been deleted and recreated, it runs the operation once more on the new log.
func byName[T any](ctx context.Context, p *Publisher, op func() (T, error)) (T, error) {
	cached := p.route.Load()
	v, err := op()
	if err != nil && p.recreated(ctx, cached, err) {
		return op()
	}
	return v, err
}

// writeByName is byName for a write. One that expects a version is not repeated, because that
// version belongs to the deleted log.
func writeByName(ctx context.Context, p *Publisher, o *recordOptions, write func() (Ack, error)) (Ack, error) {
	if o.version != 0 {
		return write()
	}
	return byName(ctx, p, write)
}

// iterateByName is byName for an iterator. It starts over only if the first element is an error.
func iterateByName[T any](ctx context.Context, p *Publisher, seq iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		cached := p.route.Load()
		for v, err := range seq {
			if err != nil && p.recreated(ctx, cached, err) {
				seq(yield)
				return
			}
			cached = nil
			if !yield(v, err) {
				return
			}
		}
	}
}

// recreated reports whether err means that the cached log is gone, and the name now has another.
func (p *Publisher) recreated(ctx context.Context, cached *route, err error) bool {
	if cached == nil || p.route.Load() == cached {
		return false
	}
	if !logGone(code.From(err)) {
		return false
	}
	now, err := p.resolve(ctx)
	return err == nil && now.info.Log != cached.info.Log
}

// reuse restores the last route if it was dropped needlessly, for example because a group was not
// found. New lanes would let later records overtake those still in the old ones.
func (p *Publisher) reuse(info *wire.LogInfo) *route {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.routes) == 0 {
		return nil
	}
	r := p.routes[len(p.routes)-1]
	if r.info.Log != info.Log || slices.ContainsFunc(r.lanes, (*lane).hasEnded) {
		return nil
	}
	p.route.Store(r)
	return r
}

func (l *lane) hasEnded() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ended
}
