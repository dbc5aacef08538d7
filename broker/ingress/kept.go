// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"

	"margay.dev/broker/shard"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// mayUseKept requires the write grant on the state cache of a kept producer. It never returns NotFound, which
// a processor would take for the deletion of its output.
func (l *lane) mayUseKept(m *router.Map, state batch.LogID) error {
	rl, found := m.ByID(router.LogID(state))
	_, err := l.grantedOf(l.conn.claims.Load(), rl, found, token.Write, token.Write)
	if refusal := code.From(err); refusal != nil && refusal.Code == code.NotFound {
		return code.New(code.PermissionDenied, "the processor's state cache %s does not exist", state)
	}
	return err
}

// checkKept verifies that the client may write a batch as the kept producer that it names, if it names one.
func (l *lane) checkKept(m *router.Map, f *wire.Publish, b batch.Batch) error {
	if !f.Kept.IsSet() {
		return nil
	}
	if f.Kept.ID() != b.ProducerID() {
		return code.New(code.PermissionDenied, "producer id %x does not belong to the kept producer %.100q", b.ProducerID(), f.Kept.Name)
	}
	return l.mayUseKept(m, f.Kept.State)
}

// keptRequest reads or frees kept producers. In the state's tenant, it needs no grant on the shard's log, so that a
// processor can be deleted after it has lost one. The token may be of another tenant, as an operator's is.
func (l *lane) keptRequest(ctx context.Context, f *wire.KeptRequest) (wire.Frame, error) {
	m := l.conn.srv.cfg.Table.Load()
	rl, found := m.ByID(router.LogID(f.Log))
	state, output := logOf(m, f.Producer.State), logOf(m, f.Log)
	if output == nil {
		return nil, l.conn.unknownLog(m)
	}
	denied := l.mayUseKept(m, f.Producer.State)
	if denied != nil || state.Tenant != output.Tenant { // another tenant must not learn that the log exists
		if err := l.mayLookup(rl, found); err != nil {
			return nil, err
		}
	}
	if denied != nil {
		return nil, denied
	}
	s, refused := l.led(m, f.Log, f.Shard)
	if refused != nil {
		return nil, refused
	}
	a, err := s.Do(ctx, func(to any) shard.Event {
		if f.Forget {
			return shard.ForgetKept{State: f.Producer.State, To: to}
		}
		return shard.ReadKept{ID: f.Producer.ID(), To: to}
	})
	return &wire.ProducerLast{LastSequence: a.KeptLast, Known: a.KeptLast != 0}, checkRead(s, err)
}
