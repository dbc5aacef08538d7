// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"slices"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// DialStagger is the longest that a silent address of a near cluster delays the next one.
	DialStagger = 50 * time.Millisecond
	// MoreEvery is the number of failed rounds between two calls of Config.More. Refused dials fail at
	// once, and every client of a cluster that is down would ask its control plane each time.
	MoreEvery = 4
)

// search starts dials for as long as any caller waits for a connection. Link.mu guards it.
type search struct {
	done     chan struct{}
	failed   chan struct{} // closed when the first round has failed
	cancel   context.CancelFunc
	waiters  int
	conn     *Conn
	err      *code.Error           // error of the last round; final once done is closed
	failures map[string]code.Error // error of each address's latest dial
}

// startSearch is called with mu held.
func (l *Link) startSearch() {
	ctx, cancel := context.WithCancel(l.ctx)
	s := &search{done: make(chan struct{}), failed: make(chan struct{}), cancel: cancel, failures: map[string]code.Error{}}
	l.search = s
	l.wg.Go(func() {
		err := l.runSearch(ctx, s)
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.closed {
			err = errClosed()
		}
		if l.search == s { // otherwise it has found a connection, or its callers have left
			l.finish(s, nil, err)
		}
	})
}

// finish ends the current search and wakes its callers. The caller holds mu.
func (l *Link) finish(s *search, conn *Conn, err *code.Error) {
	s.conn, s.err = conn, err
	l.search = nil
	s.cancel()
	close(s.done)
}

// leave stops waiting. If the caller was the last waiter, it ends the search, but not its dials.
func (l *Link) leave(s *search, why error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	s.waiters--
	if s.waiters == 0 && l.search == s {
		l.finish(s, nil, s.err)
	}
	if s.err != nil {
		return code.New(code.Unavailable, "%s (gave up: %w)", s.err.Message, &gaveUpError{why, s.err})
	}
	return code.New(code.Unavailable, "%s (gave up: %w)", l.errSilent().Message, why)
}

// gaveUpError wraps both the reason to stop waiting and the error of the last attempt.
type gaveUpError struct{ ended, last error }

func (g *gaveUpError) Error() string   { return g.ended.Error() }
func (g *gaveUpError) Unwrap() []error { return []error{g.ended, g.last} }

// runSearch repeats rounds until an error is fatal or ctx ends. A connection ends ctx.
func (l *Link) runSearch(ctx context.Context, s *search) *code.Error {
	retry := backoff.New(l.cfg.Rand)
	addresses := l.cfg.Addresses
	start := l.cfg.Rand.IntN(len(addresses))
	moreAt := 0
	if l.established.Load() { // the addresses have worked, and may only be busy with returning clients
		moreAt = MoreEvery - 1
	}
	for round := 0; ; round++ {
		dial, release := dialFunc(l.dialTransport), func() {}
		if round == 0 && !l.established.Load() {
			dial, release = l.dialAhead(addresses[start])
		}
		token, expires, err := l.tokenFor(ctx, addresses[start])
		dialed := err == nil
		if dialed {
			err = l.round(ctx, s, addresses, start, func(ctx context.Context, address string) (*Conn, *code.Error) {
				return l.connect(ctx, address, token, expires, dial)
			})
		}
		release()
		if err.Class == code.ClassFatal || !l.report(ctx, s, err) {
			return err
		}
		l.noteFailure(err)
		l.cfg.Logger.Debug("no connection to a broker", "try", round+1, "error", err)
		// After a dial, the pacer delays the next one.
		if !dialed && !wait.Sleep(ctx, max(retry.Next(), err.RetryAfter)) {
			return err
		}
		if l.cfg.More != nil && round%MoreEvery == moreAt {
			addresses = union(l.cfg.Addresses, l.cfg.More(ctx))
		}
	}
}

// report keeps a round's error for the callers that leave. It returns false if the search has ended.
func (l *Link) report(ctx context.Context, s *search, err *code.Error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ctx.Err() != nil {
		return false
	}
	if s.err == nil {
		close(s.failed)
	}
	s.err = err
	l.failure = new(*err) // a copy, because callers may add to err
	return true
}

// union returns the addresses of a, followed by those that only b has.
func union(a, b []string) []string {
	all := slices.Clone(a)
	for _, address := range b {
		if !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all
}

// round tries every address once. Each try starts when an earlier one fails, or after a stagger. The
// error is never nil, and is fatal only if it is fatal for every address.
func (l *Link) round(ctx context.Context, s *search, addresses []string, start int, connect connectFunc) *code.Error {
	n := len(addresses)
	results := make(chan *code.Error, n)
	var failure *code.Error
	for started, failed := 0, 0; failed < n; {
		var next <-chan time.Time
		if started < n {
			position := (start + started) % n
			c := candidate{position, addresses[position]}
			started++
			next = time.After(l.cfg.Pacer.Waits(c.address).Plus(DialStagger))
			l.wg.Go(func() { results <- l.try(ctx, s, c, connect) })
		}
		select {
		case <-next:
		case err := <-results:
			failed++
			if failure == nil || err.Class != code.ClassFatal {
				failure = err
			}
		}
	}
	return failure
}
