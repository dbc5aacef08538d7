// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"fmt"
	"slices"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// maxOlderClients bounds the connections that [Server.OlderClients] describes.
const maxOlderClients = 5

// served returns the features that the broker accepts on this connection.
func (c *conn) served() wire.Features {
	served := wire.FeatureGroupChanges | wire.FeatureKafkaProducers | wire.FeatureWaiting | wire.FeatureStarts | wire.FeatureIndependent
	if c.srv.cfg.Peers != nil {
		served |= wire.FeatureRouting
	}
	if c.inProcess() {
		served |= wire.FeatureSuspension | wire.FeatureBatchConsumer
	}
	return served
}

func (l *lane) hello(f *wire.Hello) (wire.Frame, error) {
	c := l.conn
	version, agreed, err := f.Negotiate(c.served())
	if err != nil {
		return nil, err
	}
	c.setClient(f.Client)
	// In this order, either the check or a concurrent [Server.RequireFormat] finds an older client.
	c.version.Store(uint32(version))
	if c.older() && c.srv.refusesOlder.Load() {
		return nil, code.New(code.Unsupported, "client %.64q %s", f.Client, tooOld)
	}
	c.features.Store(uint64(agreed))
	c.hello.Store(true)
	greeting := c.greeting()
	c.greeted.Store(uint64(greeting.Features))
	return greeting, nil
}

// greeting returns the response to the client's Hello, with the features that are granted at present.
func (c *conn) greeting() *wire.HelloOk {
	cfg := &c.srv.cfg
	lim := cfg.Batch.Effective()
	return &wire.HelloOk{
		Version: uint16(c.version.Load()), Features: c.grantedFeatures(), Node: cfg.Node, Cluster: cfg.Cluster,
		Limits: wire.Limits{
			MaxFrame: uint32(cfg.MaxFrame), MaxBatch: uint32(lim.Batch), MaxRecord: uint32(lim.Record), MaxKey: uint32(lim.Key),
			MaxHeaderBytes: uint32(lim.HeaderBytes), MaxHeaders: uint16(lim.Headers), MaxInFlight: uint32(min(cfg.InFlightConnection, 1<<31)),
		},
		KeepAliveMs: uint32(cfg.KeepAlive.Milliseconds()), IdleMs: uint32(cfg.Idle.Milliseconds()),
	}
}

// agreed returns the features that both sides have. It includes those that wait for a format version, because
// the client may learn of a rise from another broker first.
func (c *conn) agreed() wire.Features { return wire.Features(c.features.Load()) }

// grantedFeatures returns the agreed features that the format version permits.
func (c *conn) grantedFeatures() wire.Features { return c.agreed() &^ c.srv.withheldFeatures() }

// withheldFeatures returns the features that wait for a format version.
func (s *Server) withheldFeatures() wire.Features {
	if s.sharesIDs() {
		return 0
	}
	return wire.FeatureIndependent
}

// sharesIDs reports whether the broker may write what [control.FormatSharedIDs] permits.
func (s *Server) sharesIDs() bool { return s.cfg.Host != nil && s.cfg.Host.SharesIDs() }

// older reports whether the client is of release 0.14, which cannot read a batch with several dedup ids. A
// forwarder's own link is never older, so each broker checks the clients that have connected to it.
func (c *conn) older() bool { return c.version.Load() == 1 }

const tooOld = "is too old for format version 10: upgrade the client, or the gateway that it uses"

// RequireFormat permanently refuses the clients that cannot read a format version. It returns once their
// connections have ended, and does not wait for the clients.
func (s *Server) RequireFormat(version control.Format) {
	if version < control.FormatSharedIDs || s.refusesOlder.Swap(true) {
		return
	}
	older := slices.DeleteFunc(s.connections(), func(c *conn) bool { return !c.older() })
	for _, c := range older {
		c.mu.Lock()
		// The code is retryable, because a publish in flight may be stored. The next Hello fails permanently.
		c.evict(endAdministrator, code.Unavailable, "the client "+tooOld)
		c.mu.Unlock()
	}
	for _, c := range older {
		<-c.c.Done()
	}
}

// OlderClients implements [brokerapi.Heartbeat.OlderClients]. It omits unauthenticated connections, which must
// not delay a rise.
func (s *Server) OlderClients() (described []string) {
	if s.refusesOlder.Load() {
		return nil
	}
	more := 0
	for _, c := range s.connections() {
		if !c.older() {
			continue
		}
		switch claims := c.claimsIn(""); {
		case claims == nil:
		case len(described) == maxOlderClients:
			more++
		default:
			info := c.describe(claims)
			described = append(described, fmt.Sprintf("%q as %s/%s from %s", info.Client, info.Tenant, info.Subject, info.Remote))
		}
	}
	slices.Sort(described)
	if more > 0 {
		described = append(described, fmt.Sprintf("and %d more", more))
	}
	return described
}
