// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"errors"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// How long the end of a session waits for a shard that is being opened.
const (
	lastPatience = time.Minute
	lastRetry    = 50 * time.Millisecond
)

// lastKey names a last record.
type lastKey struct {
	ref host.Ref
	id  uint64
}

// setLast registers a last will, which is published if the connection ends without a clean close.
func (l *lane) setLast(_ context.Context, corr uint64, f *wire.SetLast) error {
	s, err := l.mayLast(f)
	if err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	key := lastKey{s.Ref, f.ID}
	fresh := l.conn.claim(key)
	to := host.Func(func(a shard.Answer) {
		if a.Err == nil {
			l.send(corr, &wire.Done{})
			return
		}
		// An earlier registration may still be stored. If so, this connection's end must publish it.
		if fresh {
			l.conn.unclaim(key)
		}
		l.sendError(corr, a.Err)
	})
	ev := &shard.SetLast{ID: f.ID, Grace: time.Duration(f.GraceMs) * time.Millisecond, Batch: f.Batch, To: to}
	// The will is charged now, since it cannot be refused later. A short delay remains as debt.
	_, ev.OverQuota = l.publishes.account.Publish(1, len(f.Batch), func() bool { return deletesKeys(s, f.Batch) })
	if refused := s.Post(ev, to); refused != nil {
		to(shard.Answer{Err: refused})
	}
	return nil
}

// mayLast validates the will as a publish now, since errors cannot be reported when it is
// published.
func (l *lane) mayLast(f *wire.SetLast) (*host.Shard, error) {
	m := l.conn.srv.cfg.Table.Load()
	if err := l.mayPublish(m, f.Log); err != nil {
		return nil, err
	}
	if len(f.Batch) > batch.MaxLast {
		return nil, code.New(code.TooLarge, "last will of %d bytes is too large", len(f.Batch)).With(code.DetailLimit, batch.MaxLast)
	}
	b, err := batch.CheckProduced(f.Batch, batch.Limits{})
	switch {
	case err != nil:
		return nil, batchError(err)
	case b.Count() != 1 || b.ProducerID() != f.ID || b.ProducerSequence() != 1 || b.HasIDs() || b.HasSettlement():
		return nil, code.New(code.BadRequest, "a last will must be a batch of one record with the session id "+
			"as producer id, sequence 1, no dedup id and no settlement")
	}
	if err := l.mayPublishKeys(b); err != nil {
		return nil, err
	}
	s, refused := l.led(m, f.Log, f.Shard)
	if refused != nil {
		return nil, refused
	}
	return s, nil
}

// clearLast cancels a last will.
func (l *lane) clearLast(_ context.Context, corr uint64, f *wire.ClearLast) error {
	m := l.conn.srv.cfg.Table.Load()
	if err := l.mayPublish(m, f.Log); err != nil {
		return l.lane.Send(l.frameError(corr, err))
	}
	s, refused := l.led(m, f.Log, f.Shard)
	if refused != nil {
		return l.lane.Send(l.frameError(corr, refused))
	}
	to := host.Func(func(a shard.Answer) {
		if a.Err != nil {
			l.sendError(corr, a.Err)
			return
		}
		l.conn.unclaim(lastKey{s.Ref, f.ID})
		l.send(corr, &wire.Done{})
	})
	if refused := s.Post(&shard.ClearLast{ID: f.ID, To: to}, to); refused != nil {
		to(shard.Answer{Err: refused})
	}
	return nil
}

// claim ties a will to this connection, and reports whether no connection held it before.
func (c *conn) claim(key lastKey) (fresh bool) {
	previous := c.srv.cfg.Sessions.Swap(key.ref, key.id, c)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lasts == nil {
		c.lasts = map[lastKey]struct{}{}
	}
	c.lasts[key] = struct{}{}
	return previous == nil
}

func (c *conn) unclaim(key lastKey) {
	c.srv.cfg.Sessions.Release(key.ref, key.id, c)
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.lasts, key)
}

// endSessions publishes the connection's wills, or cancels them if why is a clean close by the
// client. If this node is shutting down, the wills are kept until their clients reconnect.
func (c *conn) endSessions(why error) {
	c.mu.Lock()
	lasts, closing := c.lasts, c.closing
	c.lasts = nil
	c.mu.Unlock()
	closed := errors.Is(why, session.ErrPeerClosed)
	if closing != nil && !closed {
		return
	}
	for key := range lasts {
		var ev shard.Event = shard.ConnectionLost{ID: key.id}
		if closed {
			ev = &shard.ClearLast{ID: key.id}
		}
		// If another broker leads the shard now, the client has registered its will there.
		if err := c.reportEnd(key, ev); err != nil && err.Code != code.NotFound && err.Code != code.NotLeader {
			c.srv.log.Warn("failed to report a closed connection to its shard; the last will is published after the shard reopens",
				"log", key.ref.Log, "shard", key.ref.Shard, "error", err)
		}
	}
}

// reportEnd posts the end of a session to its shard, retrying while the shard is opening. It does
// nothing if the client has registered its will on another connection meanwhile.
func (c *conn) reportEnd(key lastKey, ev shard.Event) *code.Error {
	s := c.srv
	defer s.cfg.Sessions.Release(key.ref, key.id, c)
	timeout := time.After(lastPatience)
	for {
		to, refused := led(s.cfg.Table.Load(), key.ref.Log, key.ref.Shard)
		if refused == nil {
			refused = s.cfg.Sessions.PostIfOwner(to, key.id, c, ev)
		}
		if refused == nil || refused.Class != code.ClassRefused || refused.Code == code.NotLeader {
			return refused
		}
		select {
		case <-time.After(lastRetry):
		case <-timeout:
			return refused
		case <-s.draining:
			return refused
		}
	}
}
