// SPDX-License-Identifier: Apache-2.0

package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"margay.dev/node/internal/web"
)

const (
	handoverPerShard = 10 * time.Millisecond
	maxHandover      = 30 * time.Second
)

// serve runs the parts. HTTP is up before recovery starts, so that probes can tell slow from dead.
//
// A shutdown ends four contexts in order: ctx; leading, once the shards are handed over;
// brokerRuns, once the broker has stopped; and audits, once its last audit entries have been forwarded.
func (n *Node) serve(ctx context.Context) error {
	routes := web.Routes(n.Guard, n.Readyz, prometheus.Gatherers{n.Registry, n.LogRegistry}, n.Frontend.Handler)
	if n.PlainHTTP() {
		routes = web.ReportPlainURL(routes, n.URL())
	}
	httpServer := web.NewServer(routes, n.Config.Logger)
	if n.Config.Broker.MemoryLimit > 0 {
		web.LimitKeepAlive(httpServer, n.Broker.HoldSocket)
	}
	g, ctx := errgroup.WithContext(ctx)
	brokerRuns, brokerStopped := context.WithCancel(context.WithoutCancel(ctx))
	leading, handedOver := context.WithCancel(context.WithoutCancel(ctx))
	audits, audited := context.WithCancel(context.WithoutCancel(ctx))
	g.Go(func() error { return n.Role.Run(audits) })
	g.Go(func() error {
		defer audited()
		n.Audit.Run(brokerRuns)
		return nil
	})
	g.Go(func() error {
		defer brokerStopped()
		return n.Broker.Run(leading)
	})
	g.Go(func() error {
		defer handedOver()
		<-ctx.Done()
		n.beginStop(brokerRuns)
		return nil
	})
	g.Go(func() error {
		n.Tier.Run(ctx, brokerRuns)
		return nil
	})
	g.Go(func() error { return n.serveHTTP(httpServer) })
	for _, l := range n.Listeners {
		g.Go(func() error { return l.Serve(brokerRuns) })
	}
	g.Go(func() error {
		select {
		case <-n.Broker.Ready():
			n.announce()
		case <-ctx.Done():
		}
		<-ctx.Done()
		n.ready.Store(false)
		<-brokerRuns.Done() // the catalog answers until the last shard is closed
		stop, cancel := context.WithTimeout(context.WithoutCancel(ctx), 500*time.Millisecond)
		defer cancel()
		if err := httpServer.Shutdown(stop); err != nil {
			_ = httpServer.Close() // requests that do not end in time are cut off
		}
		return nil
	})
	if err := g.Wait(); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// announce reports that the node is ready: to the caller, to probes and in the log.
func (n *Node) announce() {
	if n.Config.Ready != nil {
		n.Config.Ready(n.Info())
	}
	close(n.announced)
	n.ready.Store(true) // after Ready, which writes the context
	n.Config.Logger.Info("ready", "version", n.Config.Version, "node", n.Dir.Node(), "start", n.Dir.Starts(), "address", n.Address, "tcp", n.clients.TCP != nil, "http", n.URL())
}

// Announced returns a channel that is closed once [Config.Ready] has returned.
func (n *Node) Announced() <-chan struct{} { return n.announced }

func (n *Node) serveHTTP(s *http.Server) error {
	var err error
	if n.PlainHTTP() {
		err = web.ServeOptionalTLS(s, n.http, n.ServerTLS())
	} else {
		s.TLSConfig = n.ServerTLS()
		err = s.ServeTLS(n.http, "", "")
	}
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve HTTP: %w", err)
}

// beginStop does what must precede the broker's own shutdown. ctx ends if the broker has stopped.
func (n *Node) beginStop(ctx context.Context) {
	shards := n.Broker.CopyCount()
	if n.Config.Stopping != nil {
		n.Config.Stopping(shards)
	}
	n.Frontend.Close()
	ctx, cancel := context.WithTimeout(ctx, n.Config.handoverTimeout(shards))
	defer cancel()
	n.Broker.HandOver(ctx)
}

// handoverTimeout bounds how long a stopping broker keeps serving while others take over its shards.
// A successor that hangs would use up any amount of time.
func (c *Config) handoverTimeout(shards int) time.Duration {
	grace := cmp.Or(c.Broker.Grace, time.Second)
	limit := maxHandover
	if c.StopTimeout > 0 { // the other half is for closing the shards
		limit = min(limit, (c.StopTimeout-grace)/2)
	}
	return min(min(grace+time.Second, 5*time.Second)+time.Duration(shards)*handoverPerShard, limit)
}
