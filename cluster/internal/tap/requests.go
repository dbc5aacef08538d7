// SPDX-License-Identifier: Apache-2.0

package tap

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// logInfo is what a tap knows of a log.
type logInfo struct {
	name        string
	cache       bool
	compactable bool
	defaultTTL  time.Duration
}

// request is an operation that the application has sent.
type request struct {
	Event
	write        *wire.Publish // nil unless it is a publish or a put
	member       Reader        // the processor whose member the write renews, if it does
	hideResponse bool          // its outcome is to be reported as unknown
}

func (t *Tap) log(id batch.LogID) logInfo {
	t.mu.Lock()
	defer t.mu.Unlock()
	info := t.logs[id]
	info.name = cmp.Or(info.name, id.String())
	return info
}

func (r *relay) passRequest(ctx context.Context, f frame) error {
	r.noteReader(f)
	req, ok := r.operation(f)
	if !ok {
		return f.writeTo(r.up)
	}
	req.Detail = describe(f)
	if req.member != (Reader{}) { // an instance that owns no shard yet may take one over
		r.tap.cfg.Observer.Reading(req.member)
	}
	if r.tap.takeUnknown(req.write) {
		return unknownOutcome(f.Corr, req.write).writeTo(r.down)
	}
	decision := r.tap.intercept(req.Event)
	switch {
	case decision.Drop:
		return errDropped
	case decision.Unknown && r.tap.withhold(f, req.write):
		r.tap.noteUnknown(req)
		return r.refuseAsUnknown(ctx, f.Corr, req.write)
	}
	if predecessor, ok := r.tap.takeWithheld(req.write); ok {
		if err := predecessor.writeTo(r.up); err != nil {
			return err
		}
	}
	// A batch that cannot be withheld becomes unknown once it is stored.
	req.hideResponse = decision.Unknown
	r.mu.Lock()
	r.pending[f.Corr] = req
	r.mu.Unlock()
	return f.writeTo(r.up)
}

// noteReader notes a frame that makes the lane read a log, or that shows a producer to have a name.
func (r *relay) noteReader(f frame) {
	var (
		consume   wire.Consume
		subscribe wire.Subscribe
		watch     wire.Watch
		state     wire.ProducerState
		log       string
		reader    Reader
	)
	switch {
	case f.parse(&consume):
		log = r.tap.log(consume.Log).name
		reader = Reader{Kind: control.ConsumerGroup, Log: log, Name: consume.Group}
	case f.parse(&subscribe):
		log = r.tap.log(subscribe.Log).name
		if subscribe.Durable != "" {
			reader = Reader{Kind: control.ConsumerSubscription, Log: log, Name: subscribe.Durable}
		}
	case f.parse(&watch):
		log = r.tap.log(watch.Log).name
	case f.parse(&state):
		r.tap.noteNamed(state.Producer)
		return
	default:
		return
	}
	processor := strings.HasPrefix(subscribe.Durable, control.ProcessorCursorPrefix)
	r.mu.Lock()
	r.reads = reading{log: log, processor: processor}
	r.mu.Unlock()
	if !processor { // its member's key has announced it
		r.tap.cfg.Observer.Reading(reader)
	}
}

func (r *relay) reading() reading {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reads
}

// operation returns the operation that a frame requests, if it is one.
func (r *relay) operation(f frame) (request, bool) {
	var (
		publish wire.Publish
		call    wire.Call
		get     wire.Get
		newest  wire.GetNewest
		list    wire.List
		await   wire.AwaitCall
		settle  wire.Settle
	)
	req := request{Kind: Get, Shard: AnyShard}
	switch {
	case f.parse(&publish):
		return r.tap.writeOperation(&publish)
	case f.parse(&call):
		return r.tap.writeOperation(&call.Publish)
	case f.parse(&get):
		req.Log = r.tap.log(get.Log).name
		req.Upkeep = !slices.ContainsFunc(get.Keys, isUnreserved)
	case f.parse(&newest):
		req.Log = r.tap.log(newest.Log).name
	case f.parse(&list):
		req.Log = r.tap.log(list.Log).name
		req.Upkeep = batch.IsReserved(list.Filter.Value)
	case f.parse(&await):
		req.Log = r.tap.log(await.Log).name
	case f.parse(&settle) && slices.ContainsFunc(settle.Runs, acknowledges):
		req.Kind, req.Log = Ack, r.reading().log
	case f.Type == wire.TypeCommit:
		reading := r.reading()
		req.Kind, req.Log, req.Upkeep = Commit, reading.log, reading.processor
	default:
		return request{}, false
	}
	return req, true
}

func acknowledges(run wire.SettleRun) bool { return run.Op == wire.SettleAck || run.Op.Replies() }

// writeOperation describes a publish or a put. A probe stores nothing, so it is neither.
func (t *Tap) writeOperation(p *wire.Publish) (request, bool) {
	if _, err := batch.CheckProduced(p.Batch, batch.Limits{}); err != nil || p.Probe != 0 {
		return request{}, false
	}
	log := t.log(p.Log)
	req := request{Kind: Publish, Log: log.name, Shard: AnyShard, write: p}
	if log.cache {
		req.Kind = Put
	}
	req.Compactable, req.Effect = log.compactable, p.Kept.IsSet()
	req.Upkeep = log.cache // until a record has an application's key
	for r := range p.Batch.DedupIDs() {
		req.IDs = append(req.IDs, DedupID{string(r.ID), string(r.Key)})
	}
	var meta batch.Meta
	for metas := p.Batch.Metas(); ; {
		if more, _ := metas.Next(&meta); !more { // the batch has been checked
			return req, true
		}
		req.Upkeep = req.Upkeep && batch.IsReserved(meta.Key)
		if req.Upkeep && req.member == (Reader{}) {
			req.member = processorOf(meta.Key)
		}
		if ttl := cmp.Or(meta.TTL, log.defaultTTL); ttl > 0 && !slices.Contains(req.TTLs, ttl) {
			req.TTLs = append(req.TTLs, ttl)
		}
	}
}
