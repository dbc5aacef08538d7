// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// served is the set of features that every broker grants to every client.
const served = wire.CommonFeatures | wire.FeatureGroupChanges | wire.FeatureKafkaProducers | wire.FeatureWaiting | wire.FeatureStarts

func (l *lane) hello(f *wire.Hello) (wire.Frame, error) {
	if f.VersionMin > wire.Version || f.VersionMax < wire.Version {
		return nil, code.New(code.Unsupported, "the client supports protocol versions %d to %d, but this broker requires version %d", f.VersionMin, f.VersionMax, wire.Version)
	}
	if f.Features.Outdated() {
		return nil, code.New(code.Unsupported, "client %.64q is too old for this broker: upgrade the client, or the gateway that it uses", f.Client)
	}
	agreed := f.Features & served
	if l.conn.srv.cfg.Peers != nil {
		agreed |= f.Features & wire.FeatureRouting
	}
	if l.conn.inProcess() {
		agreed |= f.Features & (wire.FeatureSuspension | wire.FeatureBatchConsumer)
	}
	l.conn.features.Store(uint64(agreed))
	l.conn.hello.Store(true)
	l.conn.setClient(f.Client)
	cfg := &l.conn.srv.cfg
	lim := cfg.Batch.Effective()
	return &wire.HelloOk{
		Version: wire.Version, Features: agreed, Node: cfg.Node, Cluster: cfg.Cluster,
		Limits: wire.Limits{
			MaxFrame: uint32(cfg.MaxFrame), MaxBatch: uint32(lim.Batch), MaxRecord: uint32(lim.Record), MaxKey: uint32(lim.Key),
			MaxHeaderBytes: uint32(lim.HeaderBytes), MaxHeaders: uint16(lim.Headers), MaxInFlight: uint32(min(cfg.InFlightConnection, 1<<31)),
		},
		KeepAliveMs: uint32(cfg.KeepAlive.Milliseconds()), IdleMs: uint32(cfg.Idle.Milliseconds()),
	}, nil
}

// agreed returns the features of the connection's handshake.
func (c *conn) agreed() wire.Features { return wire.Features(c.features.Load()) }
