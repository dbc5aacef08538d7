// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"errors"
	"slices"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const retryOpening = 50 * time.Millisecond

// hasBatch reports whether a request is read, budgeted and forwarded as a publish.
func hasBatch(t wire.Type) bool {
	return t == wire.TypePublish || t == wire.TypeCall || t == wire.TypeImport
}

// publish reads one publish and submits it. It first waits for memory budget, so that overload
// becomes backpressure on the client.
func (l *lane) publish(ctx context.Context, h wire.Header) error {
	n := int64(h.Size)
	if n > l.conn.srv.cfg.InFlightConnection {
		l.conn.srv.metrics.published(fatal, 0, 0, time.Time{})
		return l.skip(h, code.New(code.TooLarge, "publish of %d bytes exceeds the connection's in-flight limit", n).With(code.DetailLimit, uint64(l.conn.srv.cfg.InFlightConnection)))
	}
	buf, err := l.receive(ctx, n)
	if errors.Is(err, errBudgetExhausted) { // the next ReadHeader skips the rest of the body
		l.conn.srv.metrics.published(refused, 0, 0, time.Time{})
		return l.lane.Send(l.frameError(h.Corr, code.New(code.Overloaded, "publish of %d bytes refused: the broker's in-flight memory is exhausted", n).Retry(time.Second)))
	}
	if err != nil {
		return err
	}
	l.conn.published.Add(uint64(n))
	if h.Type == wire.TypeImport {
		err = l.submitImport(ctx, h, buf)
	} else {
		err = l.submit(ctx, h, buf)
	}
	if err != nil {
		l.release(n)
		l.conn.srv.metrics.published(outcomeOf(err), 0, len(buf), time.Time{})
		if l.overQuota.pauses() {
			defer wait.Sleep(ctx, refusalPause)
		}
		return l.lane.Send(l.frameError(h.Corr, err))
	}
	return nil
}

// submit validates a publish and passes it to its shard, which sends the response.
func (l *lane) submit(ctx context.Context, h wire.Header, buf []byte) error {
	var call wire.Call
	if err := parsePublish(h, buf, &call); err != nil {
		return badFrame(err)
	}
	f := call.Publish
	m := l.conn.srv.cfg.Table.Load()
	if err := l.mayPublish(m, f.Log); err != nil {
		return err
	}
	s, refused := led(m, f.Log, f.Shard)
	if refused != nil {
		if l.mayForward(refused) {
			return l.forward(ctx, host.Ref{Log: f.Log, Shard: f.Shard}, refused.Address, h, buf)
		}
		return refused
	}
	features := l.conn.agreed()
	b, err := batch.CheckProduced(f.Batch, l.conn.srv.cfg.batchLimits(features))
	if err != nil {
		return batchError(err)
	}
	if err := l.conn.srv.checkConnection(f.Connection); err != nil {
		return err
	}
	if err := checkExternal(&f, b); err != nil {
		return err
	}
	if err := l.checkKept(m, &f, b); err != nil {
		return err
	}
	if err := l.mayPublishBatch(m, &f, b); err != nil {
		return err
	}
	// A shard that knows that it is scattered refuses these itself, after it has recognized retries.
	readsKeys := len(f.Conditions)+len(f.Derives) > 0
	moved := readsKeys && keysMoved(logOf(m, f.Log)) // likewise, and if it is tiered
	if readsKeys && !moved && !s.Tiered() && s.Placement() == shard.PlacementUnknown {
		if err := l.requireHome(ctx, s, shard.NoConditions); err != nil {
			return blameCondition(&f, b, err)
		}
	}
	checksKeys := features.Has(wire.FeatureKafkaProducers) && s.PlacementTracker().Reviewed()
	if checksKeys {
		if err := l.conn.srv.declareAfterReview(ctx, m, s, b); err != nil {
			return err
		}
	}
	if err := l.conn.srv.guardPublish(ctx, s, &f); err != nil {
		return err
	}
	if err := l.conn.srv.cfg.Memory.AdmitPublish(); err != nil && !deletesKeys(s, b) {
		return err
	}
	var calls *group.CallSettings
	if h.Type == wire.TypeCall {
		if calls, err = l.callSettings(&call); err != nil {
			return err
		}
	}
	overQuota := l.chargePublish(ctx, s, b, f.Previous)
	if overQuota != nil && !needsFence(&f, overQuota) {
		return overQuota
	}
	r := &host.Request{
		Buffer: buf, Head: len(buf) - len(f.Batch), Correlation: h.Corr, Lane: l, Began: time.Now(),
		Publish: ShardPublish(&f, b, l.conn.srv.cfg.Wall),
	}
	info := logOf(m, f.Log)
	r.System = info != nil && info.System()
	r.Publish.To, r.Publish.KeysMoved = r, moved
	// Only the listener's own records, such as committed offsets, have conditions. No retention may expire
	// them. A native client that claims the feature affects nothing but the records that it writes.
	r.Publish.FromKafka = features.Has(wire.FeatureKafkaProducers) && len(f.Conditions) == 0
	r.Publish.Refusal = overQuota
	r.Publish.Call = calls
	r.Publish.KeysChecked = checksKeys
	r.Publish.Epoch = shard.Epoch{Family: f.Family, Number: f.Epoch}
	r.Publish.Connection = f.Connection
	if f.Family != 0 { // as in Kafka, only the last five batches count as retries
		r.Publish.RetryWindow = 5
	}
	l.lane.SetGather(f.Shard != l.lastShard) // responses from several shards share writes
	l.lastShard = f.Shard
	if features.Has(wire.FeatureWaiting) {
		replicated := info != nil && info.Replicas > 1
		if replicated {
			r.Publish.Deadline = 0 // it would end a slow transfer too, and the leader detects stalls itself
		}
		l.beginWait(r, host.Ref{Log: f.Log, Shard: f.Shard}, replicated)
	}
	if refused := s.Submit(r); refused != nil {
		l.cancelWait(r)
		return refused
	}
	return nil
}

// blameCondition adds the index of a record with a condition to the refusal of an independent batch that also has
// other records. The client then resends those.
func blameCondition(f *wire.Publish, b batch.Batch, err error) error {
	if !f.Independent || len(f.Conditions) == 0 {
		return err
	}
	return blame(code.From(err), uint64(f.Conditions[0].Record), len(f.Conditions) < b.Count())
}

// needsFence reports whether the shard must send a refusal, because it ends a write that is in doubt. A
// client waits out other refusals. The shard stages a transaction's batch without looking at a refusal.
func needsFence(f *wire.Publish, refusal *code.Error) bool {
	inDoubt := f.Attempt > 0 || f.External.DoubtMs > 0
	return inDoubt && refusal.Code == code.StorageFull && f.Connection == 0
}

// This compiles only if shards remember the span of sequences that the protocol allows.
const _ = uint(shard.ExternalSpan - wire.ExternalSpan)

// checkExternal verifies that an external producer's secret yields the batch's producer id. Kafka's
// producers can neither be external nor probe.
func checkExternal(f *wire.Publish, b batch.Batch) error {
	switch external := f.External.IsSet(); {
	case (external || f.Probe != 0) && (f.Family != 0 || f.Connection != 0):
		return code.New(code.BadRequest, "a Kafka producer's batch cannot be external or a probe")
	case external && f.External.ProducerID(f.Log, f.Shard) != b.ProducerID():
		return code.New(code.PermissionDenied, "producer id %x does not belong to the external producer's secret", b.ProducerID())
	}
	return nil
}

func batchError(err error) error {
	switch {
	case errors.Is(err, batch.ErrLimit):
		return code.New(code.TooLarge, "invalid batch: %w", err)
	case errors.Is(err, batch.ErrChecksum), errors.Is(err, batch.ErrShort), errors.Is(err, batch.ErrMagic), errors.Is(err, batch.ErrSize):
		return code.New(code.CorruptBatch, "invalid batch: %w", err)
	case errors.Is(err, batch.ErrVersion), errors.Is(err, batch.ErrAttributes):
		return code.New(code.Unsupported, "invalid batch: %w", err)
	}
	return code.New(code.BadRequest, "invalid batch: %w", err)
}

// Answer queues the response to a publish. The shard's loop calls it.
func (l *lane) Answer(r *host.Request, ack shard.Ack, err *code.Error) (first bool) {
	l.account(r, ack, err)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.answered += int64(len(r.Buffer))
	delete(l.waiting.all, r)
	first = len(l.out) == 0
	if err != nil {
		l.out = append(l.out, l.frameError(r.Correlation, err)...)
		return first
	}
	l.ok = Published(ack)
	l.ok.HasEarliest = l.conn.agreed().Has(wire.FeatureKafkaProducers)
	l.ok.Earliest = r.Publish.Earliest
	l.out = wire.AppendFrame(l.out, r.Correlation, &l.ok)
	return first
}

// account counts a publish that its shard has responded to.
func (l *lane) account(r *host.Request, ack shard.Ack, err *code.Error) {
	m := l.conn.srv.metrics
	o, records := stored, r.Publish.Batch.Count() // without the losers if the shard has stored the winners
	switch {
	case r.Publish.Probe != 0 && !r.Publish.Independent && !ack.Duplicate: // the publish itself follows
		return
	case err != nil:
		o = outcomeOf(err)
	case ack.Refusal != nil:
		o = outcomeOf(ack.Refusal)
		m.error(ack.Refusal.Code)
	case ack.Duplicate:
		o = duplicate
	case r.Publish.Probe != 0: // the inquiry about a batch that had no winner
		o = fatal
	}
	if o != stored {
		records -= len(ack.Losers)
	}
	for _, x := range ack.Losers {
		m.records[outcomeOfFate(x.Fate)].Inc()
	}
	m.published(o, records, len(r.Buffer), r.Began)
	if o == stored && !r.System {
		m.userRecords.Add(float64(records))
		m.userBytes.Add(float64(len(r.Buffer)))
	}
}

// Flush sends the collected responses in one write, and releases their requests' budget. It resets the
// lane if the client has stopped reading.
func (l *lane) Flush() { l.flush(false) }

// FlushLater is like Flush, but leaves the system call to the lane's writer.
func (l *lane) FlushLater() { l.flush(true) }

func (l *lane) flush(later bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.out) == 0 {
		return
	}
	l.release(l.answered) // at once, because the lane's reader contends for the budgets
	l.answered = 0
	var err error
	if later {
		err = l.lane.SendLater(l.out)
	} else {
		err = l.lane.Send(l.out)
	}
	if err != nil {
		l.conn.log.Load().Debug("failed to send responses; resetting the lane", "error", err)
		l.lane.Reset(code.Overloaded)
	}
	l.out = l.out[:0]
}

// deletesKeys reports whether b only deletes keys of a cache, which frees memory.
func deletesKeys(s *host.Shard, b batch.Batch) bool {
	var m batch.Meta
	for metas := b.Metas(); ; {
		if more, err := metas.Next(&m); !more || !m.Null {
			return !more && err == nil && s.KeepsNewest()
		}
	}
}

// batchLimits returns the limits for the batches of a connection. Kafka limits only the size of a batch,
// so its producers are exempt from the default limits of keys and headers. A limit that the operator has
// changed applies to everyone.
func (c *Config) batchLimits(features wire.Features) batch.Limits {
	// Any client can offer the feature, so it counts only on a broker that serves Kafka clients anyway.
	if !c.KafkaEnabled || !features.Has(wire.FeatureKafkaProducers) {
		return c.Batch
	}
	limits, wide := c.Batch.Effective(), c.Batch.Widened()
	if limits.Key == batch.MaxKey {
		limits.Key = wide.Key
	}
	if limits.Headers == batch.MaxHeaders {
		limits.Headers = wide.Headers
	}
	if limits.HeaderBytes == batch.MaxHeaderBytes {
		limits.HeaderBytes = wide.HeaderBytes
	}
	return limits
}

// ShardPublish converts a publish frame, whose checked batch is b, to a shard's request. It calls
// wall only if the frame has a timeout.
func ShardPublish(f *wire.Publish, b batch.Batch, wall func() time.Time) shard.Publish {
	p := shard.Publish{Batch: b, Previous: f.Previous, Passable: f.Passable, Attempt: f.Attempt, Level: shard.AckLevel(f.Ack)}
	p.Independent, p.Kept = f.Independent, f.Kept.State
	p.External, p.Doubt, p.Probe = f.External.IsSet(), time.Duration(f.External.DoubtMs)*time.Millisecond, f.Probe
	p.FenceCopies = p.External && (f.Previous == wire.FenceCopies || f.Previous == wire.SlowOriginalFenceCopies)
	p.SlowOriginal = p.External && (f.Previous == wire.SlowOriginal || f.Previous == wire.SlowOriginalFenceCopies)
	p.Conditions = slices.Grow(p.Conditions, len(f.Conditions))
	for _, x := range f.Conditions {
		p.Conditions = append(p.Conditions, shard.Condition{Record: int(x.Record), Version: x.Version, Generation: x.Generation})
	}
	for _, x := range f.Derives {
		p.Derives = append(p.Derives, shard.Derive{Record: int(x.Record), Op: shard.Op(x.Op)})
	}
	if f.TimeoutMs > 0 {
		p.Deadline = wall().Add(time.Duration(f.TimeoutMs) * time.Millisecond).UnixMicro()
	}
	return p
}

// Published converts a shard's acknowledgement to the response frame.
func Published(ack shard.Ack) wire.Published {
	f := wire.Published{
		BaseOffset: ack.BaseOffset, Generation: ack.Generation, AppendTime: ack.AppendTime, Count: ack.Count, Replicas: ack.Replicas,
		Sums: ack.Sums,
	}
	f.Losers = slices.Grow(f.Losers, len(ack.Losers))
	for _, x := range ack.Losers {
		f.Losers = append(f.Losers, wire.Loser(x))
	}
	if ack.Refusal != nil {
		f.Refusal = wire.NewError(ack.Refusal)
	}
	if ack.Flushed {
		f.Reached |= wire.ReachedFlushed
	}
	if ack.Committed {
		f.Reached |= wire.ReachedCommitted
	}
	if ack.Duplicate {
		f.Reached |= wire.ReachedDuplicate
	}
	return f
}
