// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/broker/host"
	"margay.dev/internal/brokerapi"
	"margay.dev/router"
	"margay.dev/wire/code"
)

const (
	measureTimeout     = time.Second
	measureConcurrency = 32
)

// QuotaUsage returns this broker's recent use of quotas. The caller must not modify it.
func (b *Broker) QuotaUsage() []brokerapi.Usage { return b.quotas.Usage() }

// ShareQuotas divides the quotas according to the usage of all other brokers.
func (b *Broker) ShareQuotas(others []brokerapi.Usage) { b.quotas.Share(others) }

// chargeSchedule implements [host.Config.ChargeSchedule]. A short delay remains as debt.
func (b *Broker) chargeSchedule(log string, bytes int) *code.Error {
	_, refused := b.quotas.Account(log).Publish(1, bytes, func() bool { return false })
	return refused
}

// storageMeter measures the shards that this broker leads and that have a quota of stored bytes.
type storageMeter struct {
	shards func() []*host.Shard
	access func() *brokerapi.Access
	table  *router.Table
	last   map[host.Ref]*shardSize // stands in for a shard that is too busy to respond
}

type shardSize struct {
	tenant, log string
	bytes       int64
}

// measure returns the stored bytes by tenant and by log.
func (m *storageMeter) measure(ctx context.Context) map[string]int64 {
	access := m.access()
	if access == nil || len(access.Quotas) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	var g errgroup.Group
	g.SetLimit(measureConcurrency)
	sizes := map[host.Ref]*shardSize{}
	for _, s := range m.shards() {
		log, found := m.table.Load().ByID(router.LogID(s.Ref.Log))
		if !found {
			continue
		}
		tenant, _, _ := strings.Cut(log.Name, "/")
		if access.Quotas[tenant].StoredBytes == 0 && access.Quotas[log.Name].StoredBytes == 0 {
			continue
		}
		size := m.last[s.Ref]
		if size == nil {
			size = &shardSize{tenant: tenant, log: log.Name}
		}
		sizes[s.Ref] = size
		g.Go(func() error {
			if n, err := s.LiveBytes(ctx); err == nil {
				size.bytes = n + s.View().Staged.Bytes // their release cannot be refused
			}
			return nil
		})
	}
	_ = g.Wait() // never fails
	m.last = sizes
	stored := map[string]int64{}
	for _, size := range sizes {
		stored[size.tenant] += size.bytes
		stored[size.log] += size.bytes
	}
	return stored
}
