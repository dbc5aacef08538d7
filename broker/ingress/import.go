// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// submitImport is [lane.submit] for a [wire.Import]. Choosing offsets needs the manage grant in addition to
// that of a publish.
func (l *lane) submitImport(ctx context.Context, h wire.Header, buf []byte) error {
	var f wire.Import
	if err := wire.ParseFrame(h, &f, buf); err != nil {
		return badFrame(err)
	}
	m := l.conn.srv.cfg.Table.Load()
	if err := l.mayPublish(m, f.Log); err != nil {
		return err
	}
	rl, found := m.ByID(router.LogID(f.Log))
	if err := l.allow(rl, found, token.Manage); err != nil {
		return err
	}
	s, refused := led(m, f.Log, f.Shard)
	if refused != nil {
		ref := host.Ref{Log: f.Log, Shard: f.Shard}
		if l.mayForward(refused) {
			return l.forward(ctx, ref, refused.Address, h, buf)
		}
		return refused
	}
	features := l.conn.agreed()
	p, err := ShardImport(&f, l.conn.srv.cfg.batchLimits(features), l.conn.srv.cfg.Wall)
	if err != nil {
		return err
	}
	p.FromKafka = features.Has(wire.FeatureKafkaProducers)
	p.KeysChecked = p.FromKafka && s.PlacementTracker().Reviewed()
	if p.Batch.HasOffsets() {
		if err := l.admitImported(ctx, m, s, &p); err != nil {
			return err
		}
	}
	r := &host.Request{Buffer: buf, Head: wire.ImportHead, Correlation: h.Corr, Lane: l, Began: time.Now(), Publish: p}
	r.Publish.To = r
	l.lane.SetGather(f.Shard != l.lastShard)
	l.lastShard = f.Shard
	if refused := s.Submit(r); refused != nil {
		return refused
	}
	return nil
}

// admitImported applies the grants, the placement of keys, the memory limit and the quotas to an import's records.
func (l *lane) admitImported(ctx context.Context, m *router.Map, s *host.Shard, p *shard.Publish) error {
	if err := l.mayPublishKeys(p.Batch); err != nil {
		return err
	}
	if p.KeysChecked {
		if err := l.conn.srv.declareAfterReview(ctx, m, s, p.Batch); err != nil {
			return err
		}
	}
	if err := l.conn.srv.cfg.Memory.AdmitPublish(); err != nil {
		return err
	}
	o, end := &l.overQuota, p.Import.First+uint64(p.Batch.Count())
	// The shard would reject the successor of a refused import, so it must not use up the quota.
	if o.importEnd != 0 && o.importEnd == p.Import.End && o.shard == s.Ref {
		o.importEnd = end
		o.successors++
		return o.err
	}
	if overQuota := l.chargePublish(ctx, s, p.Batch, 0); overQuota != nil {
		o.importEnd = end
		return overQuota
	}
	return nil
}

// ShardImport checks the batch of an import frame, and converts the frame to a shard's request. It calls wall
// only if the frame has a timeout.
func ShardImport(f *wire.Import, limits batch.Limits, wall func() time.Time) (shard.Publish, error) {
	b, err := importedBatch(f, limits)
	if err != nil {
		return shard.Publish{}, err
	}
	p := ShardPublish(&wire.Publish{TimeoutMs: f.TimeoutMs}, b, wall)
	p.Import = &shard.Import{End: f.End, First: f.First}
	return p, nil
}

func importedBatch(f *wire.Import, limits batch.Limits) (batch.Batch, error) {
	if len(f.Batch) == 0 {
		return batch.BuildControl(), nil // see [shard.Import]
	}
	b, err := batch.CheckProduced(f.Batch, limits)
	if err != nil {
		return nil, batchError(err)
	}
	if b.ProducerID() != 0 || b.HasIDs() || b.HasSettlement() || b.Scheduled() {
		return nil, code.New(code.BadRequest, "an imported batch cannot have a producer, a dedup id, a settlement, a delay, a TTL or a priority")
	}
	return b, nil
}
