// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"slices"

	"margay.dev/broker/group"
	"margay.dev/broker/internal/tiering/tierread"
	"margay.dev/broker/shard"
)

// release returns unwritten messages to their group. It is the host.Waiter of that request.
type release struct {
	m  *member
	of *group.Settlement
}

// releaseUnwritten returns the unwritten messages to their groups, and counts no attempt. The recent
// ones go too, or they would overtake the others each time.
func (l *Lane) releaseUnwritten() {
	l.mu.Lock()
	unwritten := slices.Clone(l.deliveries)
	l.deliveries = slices.DeleteFunc(l.deliveries, (*delivery).ages)
	l.mu.Unlock()
	l.fetch = tierread.Waiter{}

	var releases []*release
	latest := map[*member]*release{}
	count := 0
	for _, h := range unwritten {
		if !h.ages() {
			continue
		}
		count += len(h.Items)
		x := h.settlement(len(h.Items), group.Token{Op: group.Release})
		// A single settlement keeps the messages in order.
		if r := latest[h.m]; r != nil && r.of.Resets == x.Resets {
			r.of.Tokens = append(r.of.Tokens, x.Tokens...)
			continue
		}
		r := &release{m: h.m, of: x}
		x.To = r
		latest[h.m] = r
		releases = append(releases, r)
	}
	for _, r := range releases {
		r.post()
	}
	l.pool.addUnwritten(-count) // last, or the shards would assign later messages first
}

func (r *release) post() {
	if refused := r.m.shard.Post(&shard.Settle{List: []*group.Settlement{r.of}}, r); refused != nil {
		r.Answered(shard.Answer{Err: refused})
	}
}

// Answered keeps a refused release for [Lane.releaseAgain]. Its claims must not be left to expire: once the
// consumer reports a later message, they would count as started.
func (r *release) Answered(a shard.Answer) {
	l := r.m.lane
	l.mu.Lock()
	defer l.mu.Unlock()
	if a.Err != nil && !r.m.over {
		l.unreleased = append(l.unreleased, r) // without a signal, which would make the lane spin
	}
}

// releaseAgain repeats the refused releases. Each step calls it, so at least once per [ProgressEvery].
func (l *Lane) releaseAgain() {
	l.mu.Lock()
	refused := l.unreleased
	l.unreleased = nil
	l.mu.Unlock()
	for _, r := range refused {
		r.post()
	}
}
