// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"sync"
	"time"

	"margay.dev/broker/host"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

const (
	// forwardTimeout bounds connecting and authenticating to a leader.
	forwardTimeout = 2 * time.Second
	// maxForwarded is the number of publishes that a relay may have in flight.
	maxForwarded = 1024
)

// relay forwards one lane's publishes for one shard to its leader, for a client that does not route.
// It keeps their order and never retries: if it fails, the publishes in flight end with
// OutcomeUnknown and the client decides what to resend.
type relay struct {
	from     *lane
	to       *session.Lane
	upstream *upstream
	permits  chan struct{} // holds a value for each publish in flight

	mu      sync.Mutex
	next    uint64
	pending map[uint64]uint64 // the client's correlation ids, by ours; nil after a failure
}

// mayForward reports whether a refused request of the client can go to the leader instead.
func (l *lane) mayForward(refused *code.Error) bool {
	return refused != nil && refused.Code == code.NotLeader && l.conn.cannotRoute() && l.conn.srv.cfg.Peers.Dial != nil
}

// forwardProducerRequest forwards a ProducerState, ProducerClose or KeptRequest that would follow a
// forwarded publish, and reports whether it has taken care of the response. It ignores other frames.
func (l *lane) forwardProducerRequest(ctx context.Context, h wire.Header, body []byte) bool {
	var (
		state   wire.ProducerState
		closing wire.ProducerClose
		kept    wire.KeptRequest
		ref     host.Ref
	)
	switch {
	case h.Type == wire.TypeProducerState && wire.ParseFrame(h, &state, body) == nil:
		ref = host.Ref{Log: state.Log, Shard: state.Shard}
	case h.Type == wire.TypeProducerClose && wire.ParseFrame(h, &closing, body) == nil:
		ref = host.Ref{Log: closing.Log, Shard: closing.Shard}
	case h.Type == wire.TypeKeptRequest && wire.ParseFrame(h, &kept, body) == nil:
		ref = host.Ref{Log: kept.Log, Shard: kept.Shard}
	default:
		return false
	}
	m := l.conn.srv.cfg.Table.Load()
	_, refused := led(m, ref.Log, ref.Shard)
	if !l.mayForward(refused) || l.mayPublish(m, ref.Log) != nil {
		return false
	}
	if err := l.forward(ctx, ref, refused.Address, h, body); err != nil {
		l.sendError(h.Corr, code.From(err))
	}
	return true
}

// forward sends a request to the leader at address. After an error, nothing was sent.
func (l *lane) forward(ctx context.Context, ref host.Ref, address string, h wire.Header, body []byte) error {
	r, err := l.relayTo(ctx, ref, address)
	if err != nil {
		return code.New(code.Unavailable, "forward to the leader of shard %d at %s: %s", ref.Shard, address, code.From(err).Message).
			Retry(retryOpening)
	}
	corr, ok := r.register(h.Corr)
	if !ok {
		return code.New(code.Unavailable, "the connection to the leader of shard %d was lost", ref.Shard)
	}
	h.Corr = corr
	if r.to.Write(wire.AppendHeader(nil, h), body) != nil {
		r.to.Reset(code.Cancelled) // relayResponses reports the unknown outcome
	}
	if hasBatch(h.Type) {
		l.conn.srv.metrics.forwarded.Inc()
		l.release(int64(len(body)))
	}
	return nil
}

// relayTo returns a working relay whose connection carries the client's current token.
func (l *lane) relayTo(ctx context.Context, ref host.Ref, address string) (*relay, error) {
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	u, err := l.conn.upstreamTo(ctx, address)
	if err != nil {
		return nil, err
	}
	if r := l.relays[ref]; r != nil {
		if r.upstream == u && r.working() {
			return r, nil
		}
		r.to.Reset(code.Cancelled)
	}
	to, err := u.conn.OpenLane(ctx)
	if err != nil {
		return nil, err
	}
	r := &relay{from: l, to: to, upstream: u, permits: make(chan struct{}, maxForwarded), pending: map[uint64]uint64{}}
	if l.relays == nil {
		l.relays = map[host.Ref]*relay{}
	}
	l.relays[ref] = r
	l.conn.lanes.Go(func() { r.relayResponses(address) })
	l.conn.lanes.Go(func() { r.resetOnMove(ref, address) })
	return r, nil
}

func (l *lane) closeRelays() {
	for _, r := range l.relays {
		r.to.Reset(code.Cancelled)
	}
}

func (r *relay) working() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.pending != nil
}

// register waits for a free permit and returns the correlation id to use towards the leader.
func (r *relay) register(clientCorr uint64) (corr uint64, ok bool) {
	select {
	case r.permits <- struct{}{}:
	case <-r.to.Done():
		return 0, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pending == nil {
		return 0, false
	}
	r.next++
	r.pending[r.next] = clientCorr
	return r.next, true
}

// resetOnMove ends the relay when the broker at address no longer leads the shard, or the client
// has gone. A dead leader would otherwise hold the publishes until the idle timeout.
func (r *relay) resetOnMove(ref host.Ref, address string) {
	defer r.to.Reset(code.Cancelled)
	table := r.from.conn.srv.cfg.Table
	for {
		changed := table.Changed()
		if _, err := led(table.Load(), ref.Log, ref.Shard); err == nil || err.Address != address {
			return
		}
		select {
		case <-changed:
		case <-r.to.Done():
			return
		case <-r.from.lane.Done():
			return
		}
	}
}

func (r *relay) relayResponses(address string) {
	defer r.fail()
	for {
		h, body, err := readFrame(r.to)
		if err != nil {
			return
		}
		final := h.Type != wire.TypeWaiting
		r.mu.Lock()
		corr, ok := r.pending[h.Corr]
		if final {
			delete(r.pending, h.Corr)
		}
		r.mu.Unlock()
		if !ok {
			return
		}
		if final {
			<-r.permits
		}
		h.Corr = corr
		r.from.sendBytes(append(wire.AppendHeader(nil, h), body...))
		// A broker that names the dialed address as the leader's is not the broker of that address.
		var e wire.Error
		if h.Type == wire.TypeError && e.Parse(body) == nil && e.Err().Code == code.NotLeader && e.Err().Address == address {
			r.upstream.misdirected.Store(true)
		}
	}
}

func (r *relay) fail() {
	r.to.Reset(code.Cancelled)
	r.mu.Lock()
	pending := r.pending
	r.pending = nil
	r.mu.Unlock()
	for _, corr := range pending {
		r.from.sendError(corr, code.New(code.OutcomeUnknown, "the publish was forwarded, but the leader did not respond"))
	}
}

func readFrame(l *session.Lane) (wire.Header, []byte, error) {
	h, err := l.ReadSupported()
	if err != nil {
		return h, nil, err
	}
	body, err := l.AppendBody(nil)
	return h, body, err
}
