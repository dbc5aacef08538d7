// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"

	"margay.dev/broker/shard"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/token"
)

// producerState returns a producer's last committed sequence. It requires the publish grant.
func (l *lane) producerState(ctx context.Context, f *wire.ProducerState) (wire.Frame, error) {
	m := l.conn.srv.cfg.Table.Load()
	rl, found := m.ByID(router.LogID(f.Log))
	if _, err := l.grantedOf(l.conn.claims.Load(), rl, found, token.Write, token.Publish); err != nil {
		return nil, err
	}
	s, refused := l.led(m, f.Log, f.Shard)
	if refused != nil {
		return nil, refused
	}
	last := &wire.ProducerLast{}
	if err := s.Ask(ctx, func(c *shard.Core) {
		last.LastSequence, last.BaseOffset, last.Known = c.ProducerLast(f.Producer)
	}); err != nil {
		return nil, err
	}
	return last, checkRead(s, nil)
}

// producerClose lets a shard forget a producer. It does not wait for the shard: if the event is
// lost, the producer expires when idle.
func (l *lane) producerClose(f *wire.ProducerClose) (wire.Frame, error) {
	m := l.conn.srv.cfg.Table.Load()
	if err := l.mayPublish(m, f.Log); err != nil {
		return nil, err
	}
	s, refused := l.led(m, f.Log, f.Shard)
	if refused == nil {
		refused = s.Post(shard.CloseProducer{ID: f.Producer}, nil)
	}
	if refused != nil {
		return nil, refused
	}
	return &wire.Done{}, nil
}
