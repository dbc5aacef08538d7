// SPDX-License-Identifier: Apache-2.0

package fakebroker

import (
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

func (b *Broker) serve(r *running, c session.Conn) {
	defer func() { _ = c.Close(0, "") }()
	control, err := c.AcceptLane(r.ctx)
	if err != nil {
		return
	}
	r.wg.Go(func() { b.control(c, control) })
	for {
		lane, err := c.AcceptLane(r.ctx)
		if err != nil {
			break
		}
		b.mu.Lock()
		b.accepted++
		b.mu.Unlock()
		r.wg.Go(func() {
			defer func() { _ = lane.Close() }()
			b.lane(r, c, lane)
		})
	}
	b.mu.Lock()
	delete(b.conns, c)
	b.mu.Unlock()
	b.wake()
}

func read(lane *session.Lane) (wire.Header, []byte, error) {
	h, err := lane.ReadSupported()
	if err != nil {
		return h, nil, err
	}
	body, err := lane.AppendBody(nil)
	return h, body, err
}

func (b *Broker) control(c session.Conn, lane *session.Lane) {
	for {
		h, body, err := read(lane)
		if err != nil {
			return
		}
		switch h.Type {
		case wire.TypeHello:
			// The set includes unknown features, which the client must ignore.
			_ = lane.SendFrame(h.Corr, &wire.HelloOk{
				Version: 1, Features: b.features(), Node: "fake", Cluster: "test", Limits: wire.Limits{
					MaxFrame: wire.MaxFrame, MaxBatch: batch.MaxBatch, MaxRecord: batch.MaxRecord, MaxKey: batch.MaxKey,
					MaxHeaders: batch.MaxHeaders, MaxHeaderBytes: batch.MaxHeaderBytes,
				},
			})
		case wire.TypeAuth:
			var a wire.Auth
			if a.Parse(body) != nil {
				return
			}
			b.auth(c, lane, h.Corr, a.Token)
		case wire.TypePing:
			_ = lane.SendFrame(h.Corr, &wire.Pong{})
		default:
		}
	}
}

func (b *Broker) auth(c session.Conn, lane *session.Lane, corr uint64, token string) {
	expires, err := time.Now().Add(time.Hour), error(nil)
	if f := b.current().Auth; f != nil {
		expires, err = f(token)
	}
	b.mu.Lock()
	b.auths = append(b.auths, token)
	if err == nil && b.conns[c] == nil {
		b.conns[c] = lane
		b.opened++
	}
	b.mu.Unlock()
	if err != nil {
		_ = lane.SendFrame(corr, wire.NewError(err))
		return
	}
	c.SetMaxFrame(wire.MaxFrame)
	_ = lane.SendFrame(corr, &wire.AuthOk{Expires: expires.UnixMicro(), Subject: "test"})
}

// lane serves any other lane by its first frame.
func (b *Broker) lane(r *running, c session.Conn, lane *session.Lane) {
	shards := map[uint32]*responses{}
	defer func() {
		for _, a := range shards {
			a.stop()
		}
	}()
	responsesOf := func(shard uint32) *responses {
		if shards[shard] == nil {
			shards[shard] = newResponses(r, c, lane)
		}
		return shards[shard]
	}
	for {
		h, body, err := read(lane)
		if err != nil {
			return
		}
		switch h.Type {
		case wire.TypeOffsets:
			b.offsets(lane, h.Corr, body)
		case wire.TypeHoleList:
			if response := b.current().Holes(); response != nil {
				_ = lane.SendFrame(h.Corr, response)
			}
		case wire.TypeSetLast, wire.TypeClearLast:
			if response := b.current().Will(h.Type); response != nil {
				_ = lane.SendFrame(h.Corr, response)
			}
		case wire.TypeProducerState:
			b.producerState(lane, h.Corr, body)
		case wire.TypeProducerClose:
			b.closeProducer(responsesOf, h.Corr, body)
		case wire.TypeFollow:
			b.follow(lane, body)
		case wire.TypeResponseLimit: // the broker may ignore it
		case wire.TypePublish:
			b.publish(responsesOf, h, body)
		case wire.TypeSubscribe:
			b.subscribe(r, c, lane, h, body)
			return
		case wire.TypeWatch:
			b.watch(r, lane, h, body)
			return
		case wire.TypeConsume:
			b.consume(r, lane, h, body)
			return
		default:
			b.ask(c, lane, h, body)
		}
	}
}

// ask serves a lookup, or a request about a cache or a group. It ignores other frames.
func (b *Broker) ask(c session.Conn, lane *session.Lane, h wire.Header, body []byte) {
	var response wire.Frame
	var err error
	switch h.Type {
	case wire.TypeLookup:
		var f wire.Lookup
		if err = f.Parse(body); err == nil {
			response, err = b.lookup(c, &f)
		}
	case wire.TypeGet:
		var f wire.Get
		if err = f.Parse(body); err == nil {
			response, err = b.get(&f)
		}
	case wire.TypeGetNewest:
		var f wire.GetNewest
		if err = f.Parse(body); err == nil {
			response = b.current().Newest(&f)
		}
	case wire.TypeList:
		var f wire.List
		if err = f.Parse(body); err == nil {
			response = b.list(&f)
		}
	case wire.TypeCount:
		var f wire.Count
		if err = f.Parse(body); err == nil {
			response = b.count(&f)
		}
	case wire.TypeGroupCommand:
		var f wire.GroupCommand
		if err = wire.ParseFrame(h, &f, body); err == nil {
			response, err = b.command(&f)
		}
	case wire.TypeGroupQuery:
		var f wire.GroupQuery
		if err = wire.ParseFrame(h, &f, body); err == nil {
			response, err = b.query(&f)
		}
	case wire.TypeBrowse:
		var f wire.Browse
		if err = wire.ParseFrame(h, &f, body); err == nil {
			response = b.browse(&f)
		}
	default:
		return
	}
	if err != nil {
		response = wire.NewError(err)
	}
	_ = lane.SendFrame(h.Corr, response)
}

func (b *Broker) lookup(c session.Conn, f *wire.Lookup) (*wire.LogInfo, error) {
	if hook := b.current().Lookup; hook != nil {
		if err := hook(f.Name); err != nil {
			return nil, err
		}
	}
	b.mu.Lock()
	l := b.logs[f.Name]
	b.asker = c.RemoteAddr().String()
	b.mu.Unlock()
	if l == nil {
		return nil, code.New(code.NotFound, "no log %s", f.Name)
	}
	info := &wire.LogInfo{Log: l.ID, Name: l.Name, Ack: wire.AckQuorum, MinAck: wire.AckNone, Keep: l.keep, DefaultTTL: b.current().DefaultTTL}
	info.Shards = b.routes(l)
	return info, nil
}

func (b *Broker) offsets(lane *session.Lane, corr uint64, body []byte) {
	var f wire.Offsets
	if f.Parse(body) != nil {
		return
	}
	b.mu.Lock()
	ok := &wire.OffsetsOk{Shard: f.Shard}
	if l := b.byID[f.Log]; l != nil {
		s := l.Shards[f.Shard]
		ok.Generation, ok.Earliest, ok.Latest = s.Generation, s.Earliest, s.next
	}
	b.mu.Unlock()
	_ = lane.SendFrame(corr, ok)
}

func (b *Broker) producerState(lane *session.Lane, corr uint64, body []byte) {
	var f wire.ProducerState
	if f.Parse(body) != nil {
		return
	}
	ok := &wire.ProducerLast{}
	b.mu.Lock()
	if l := b.byID[f.Log]; l != nil {
		if p := l.Shards[f.Shard].producers[f.Producer]; p != nil {
			ok.LastSequence, ok.Known = p.last, true
		}
	}
	b.mu.Unlock()
	_ = lane.SendFrame(corr, ok)
}

// closeProducer forgets a producer, and responds after the shard's earlier publishes.
func (b *Broker) closeProducer(responsesOf func(shard uint32) *responses, corr uint64, body []byte) {
	var f wire.ProducerClose
	if err := f.Parse(body); err != nil {
		b.tb.Error(err)
		return
	}
	b.mu.Lock()
	if l := b.byID[f.Log]; l != nil {
		delete(l.Shards[f.Shard].producers, f.Producer)
	}
	b.mu.Unlock()
	responsesOf(f.Shard).queue <- heldResponse{corr: corr, frame: &wire.Done{}}
}

// follow sends a log's routes. It pushes no later change.
func (b *Broker) follow(lane *session.Lane, body []byte) {
	var f wire.Follow
	if err := f.Parse(body); err != nil {
		b.tb.Error(err)
		return
	}
	if f.Stop || f.Log == (batch.LogID{}) {
		return
	}
	routes := &wire.Routes{Log: f.Log}
	b.mu.Lock()
	if l := b.byID[f.Log]; l != nil {
		routes.Shards = b.routes(l)
	}
	b.mu.Unlock()
	_ = lane.SendFrame(0, routes)
}

func (b *Broker) routes(l *Log) []wire.Route {
	return slices.Repeat([]wire.Route{{Address: b.Address(), Generation: 1}}, len(l.Shards))
}

// responses sends one shard's responses on a publish lane in order, each when it is no longer held.
type responses struct {
	queue chan heldResponse
	done  chan struct{}
	conn  session.Conn
}

type heldResponse struct {
	hold   <-chan struct{}
	kill   bool
	twice  bool
	before []byte
	corr   uint64
	frame  wire.Frame
}

func newResponses(r *running, c session.Conn, lane *session.Lane) *responses {
	a := &responses{queue: make(chan heldResponse, 1024), done: make(chan struct{}), conn: c}
	go func() {
		defer close(a.done)
		for x := range a.queue {
			if x.hold != nil {
				select {
				case <-x.hold:
				case <-r.ctx.Done():
				case <-c.Done():
				}
			}
			if x.kill {
				_ = c.Close(code.Unavailable, "killed by the script")
				continue
			}
			if len(x.before) > 0 {
				_ = lane.Send(x.before)
			}
			_ = lane.SendFrame(x.corr, x.frame)
			if x.twice {
				_ = lane.SendFrame(x.corr, x.frame)
			}
		}
	}()
	return a
}

func (a *responses) stop() {
	close(a.queue)
	<-a.done
}

func (b *Broker) publish(responsesOf func(shard uint32) *responses, h wire.Header, body []byte) {
	var f wire.Publish
	corr := h.Corr
	err := wire.ParseFrame(h, &f, body)
	out := responsesOf(f.Shard)
	if err != nil {
		out.queue <- heldResponse{corr: corr, frame: wire.NewError(err)}
		return
	}
	bt, err := batch.CheckProduced(f.Batch, batch.Limits{})
	if err != nil {
		out.queue <- heldResponse{corr: corr, frame: wire.NewError(code.New(code.CorruptBatch, "%w", err))}
		return
	}
	p := Publish{
		From:  out.conn.RemoteAddr().String(),
		Shard: f.Shard, Producer: bt.ProducerID(), Sequence: bt.ProducerSequence(), Before: f.Previous,
		Count: bt.Count(), Size: bt.Size(), TimeoutMs: f.TimeoutMs, Ack: f.Ack, Values: values(bt),
		Conditions: f.Conditions, Derives: f.Derives, DedupID: string(bt.DedupID()),
	}
	b.mu.Lock()
	b.seen = append(b.seen, p)
	hook := b.script.Publish
	b.mu.Unlock()
	var v Verdict
	if hook != nil {
		v = hook(p)
	}
	a := heldResponse{hold: v.Hold, kill: v.Kill, twice: v.Twice, before: v.Before, corr: corr}
	if v.Err == nil || v.Apply {
		ok, err := b.apply(&f, bt, v.Losers)
		a.frame = ok
		if err != nil {
			a.frame = wire.NewError(err)
		}
	}
	if v.Err != nil {
		a.frame = b.refusalOf(&f, bt, v.Err)
	}
	out.queue <- a
}

// apply is the leader's rule for idempotent producers.
func (b *Broker) apply(f *wire.Publish, bt batch.Batch, scripted []wire.Loser) (*wire.Published, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	l := b.byID[f.Log]
	if l == nil {
		return nil, code.New(code.Deleted, "log %s", f.Log)
	}
	s := l.Shards[f.Shard]
	var reached wire.Reached
	var sums []int64
	sent := bt
	id, seq := bt.ProducerID(), bt.ProducerSequence()
	if id != 0 {
		p := s.producers[id]
		switch {
		case p == nil && f.Previous != 0:
			return nil, code.New(code.ProducerUnknown, "producer %d", id)
		case p == nil:
			p = &producer{stored: map[uint64]batch.Batch{}, sums: map[uint64][]int64{}}
			s.producers[id] = p
		case p.stored[seq] != nil:
			reached = wire.ReachedDuplicate
			bt, sums = p.stored[seq], p.sums[seq]
		case p.last != f.Previous, seq <= p.last:
			return nil, code.New(code.OutOfOrder, "after %d", p.last).With(code.DetailLastSequence, p.last)
		}
	}
	if reached == 0 && bt.HasIDs() && !f.Independent && bt.Count() > 1 {
		return nil, code.New(code.BadRequest, "several records share a batch with a dedup id")
	}
	if reached == 0 && (f.Independent || bt.HasIDs()) {
		fates := batch.PackFates(s.fates(bt, scripted))
		switch losers := fates.Losers(); {
		case losers == 0:
		case !f.Independent:
			x := s.losers(bt, fates, nil)[0]
			return &wire.Published{
				BaseOffset: x.Value, Generation: x.Generation, AppendTime: x.AppendTime, Count: 1,
				Replicas: 1, Reached: wire.ReachedDuplicate | wire.ReachedFlushed | wire.ReachedCommitted,
			}, nil
		case losers == bt.Count():
			return withoutWinner(s.losers(bt, fates, scripted)), nil
		default:
			var err error
			if bt, err = batch.NewBuilder(batch.Limits{}).Winners(bt, fates); err != nil {
				return nil, err
			}
		}
	}
	if reached == 0 && len(f.Derives) > 0 {
		made, came, err := s.derive(f, bt)
		if err != nil {
			return nil, err
		}
		bt, sums = made, came
	}
	if s, ok, _ := bt.Settlement(); ok && reached == 0 {
		if err := b.settlePublished(l, f.Shard, &s); err != nil {
			return nil, err
		}
	}
	if id != 0 && reached == 0 {
		p := s.producers[id]
		p.last, p.stored[seq], p.sums[seq] = seq, bt, sums
	}
	if reached == 0 {
		s.store(bt)
		s.rememberIDs(bt)
		b.changed.Broadcast()
	}
	return &wire.Published{
		BaseOffset: bt.BaseOffset(), Generation: bt.Generation(), AppendTime: bt.AppendTime(), Count: uint32(bt.Count()),
		Replicas: 1, Reached: reached | wire.ReachedFlushed | wire.ReachedCommitted, Sums: sums,
		Losers: s.losers(sent, bt.Fates(), scripted),
	}, nil
}

// store assigns the next offsets to bt in place, and appends it.
func (s *Shard) store(bt batch.Batch) {
	bt.Assign(batch.Assigned{
		Sequence: uint64(len(s.Batches)), BaseOffset: s.next, Generation: s.Generation, AppendTime: time.Now().UnixMicro(),
	})
	s.Batches = append(s.Batches, bt)
	s.next = bt.NextOffset()
}
