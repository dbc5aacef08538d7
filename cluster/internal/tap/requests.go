// SPDX-License-Identifier: Apache-2.0

package tap

import (
	"cmp"
	"context"
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// logInfo is what a tap knows of a log.
type logInfo struct {
	name       string
	cache      bool
	defaultTTL time.Duration
}

// request is an operation that the application has sent.
type request struct {
	Event
	write        *wire.Publish // nil unless it is a publish or a put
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
	if r.tap.takeUnknown(req.write) {
		return unknownOutcome(f.Corr, req.write).writeTo(r.down)
	}
	decision := r.tap.cfg.Observer.Intercept(req.Event)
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
	r.mu.Lock()
	r.reads = log
	r.mu.Unlock()
	r.tap.cfg.Observer.Reading(reader)
}

func (r *relay) logRead() string {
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
	before := func(kind Kind, log string) (request, bool) {
		return request{Kind: kind, Log: log, Shard: AnyShard}, true
	}
	switch {
	case f.parse(&publish):
		return r.tap.writeOperation(&publish)
	case f.parse(&call):
		return r.tap.writeOperation(&call.Publish)
	case f.parse(&get):
		return before(Get, r.tap.log(get.Log).name)
	case f.parse(&newest):
		return before(Get, r.tap.log(newest.Log).name)
	case f.parse(&list):
		return before(Get, r.tap.log(list.Log).name)
	case f.parse(&await):
		return before(Get, r.tap.log(await.Log).name)
	case f.parse(&settle) && slices.ContainsFunc(settle.Runs, acknowledges):
		return before(Ack, r.logRead())
	case f.Type == wire.TypeCommit:
		return before(Commit, r.logRead())
	}
	return request{}, false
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
	var meta batch.Meta
	for metas := p.Batch.Metas(); ; {
		if more, _ := metas.Next(&meta); !more { // the batch has been checked
			return req, true
		}
		if ttl := cmp.Or(meta.TTL, log.defaultTTL); ttl > 0 && !slices.Contains(req.TTLs, ttl) {
			req.TTLs = append(req.TTLs, ttl)
		}
	}
}
