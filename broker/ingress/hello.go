// SPDX-License-Identifier: Apache-2.0

package ingress

import "margay.dev/wire"

// served returns the features that the broker grants on this connection.
func (l *lane) served() wire.Features {
	served := wire.FeatureGroupChanges | wire.FeatureKafkaProducers | wire.FeatureWaiting | wire.FeatureStarts
	if l.conn.srv.cfg.Peers != nil {
		served |= wire.FeatureRouting
	}
	if l.conn.inProcess() {
		served |= wire.FeatureSuspension | wire.FeatureBatchConsumer
	}
	return served
}

func (l *lane) hello(f *wire.Hello) (wire.Frame, error) {
	version, agreed, err := f.Negotiate(l.served())
	if err != nil {
		return nil, err
	}
	l.conn.features.Store(uint64(agreed))
	l.conn.hello.Store(true)
	l.conn.setClient(f.Client)
	cfg := &l.conn.srv.cfg
	lim := cfg.Batch.Effective()
	return &wire.HelloOk{
		Version: version, Features: agreed, Node: cfg.Node, Cluster: cfg.Cluster,
		Limits: wire.Limits{
			MaxFrame: uint32(cfg.MaxFrame), MaxBatch: uint32(lim.Batch), MaxRecord: uint32(lim.Record), MaxKey: uint32(lim.Key),
			MaxHeaderBytes: uint32(lim.HeaderBytes), MaxHeaders: uint16(lim.Headers), MaxInFlight: uint32(min(cfg.InFlightConnection, 1<<31)),
		},
		KeepAliveMs: uint32(cfg.KeepAlive.Milliseconds()), IdleMs: uint32(cfg.Idle.Milliseconds()),
	}, nil
}

// agreed returns the features of the connection's handshake.
func (c *conn) agreed() wire.Features { return wire.Features(c.features.Load()) }
