// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/net/netutil"

	"margay.dev/internal/httpserver"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/netdial"
)

// Connections returns the number of HTTP connections that a server with this gateway should admit.
func (g *Gateway) Connections() int { return g.cfg.MaxReaders + 4*g.cfg.MaxClients + 256 }

// Server runs a gateway on its own listener, with probes and metrics.
type Server struct {
	Gateway *Gateway
	Handler http.Handler // wraps [Gateway.Handler]
	TLS     *tls.Config  // nil for plain HTTP
	Metrics prometheus.Gatherer
	// ShutdownDelay is how long Run keeps serving after its context ends, while /readyz fails.
	ShutdownDelay time.Duration
	// Ready, if set, returns why /readyz should fail.
	Ready func() error

	leaving atomic.Bool
	scraper atomic.Value // the hash of the credential that last read the metrics
}

// Run serves until ctx ends, and then closes the gateway and the listener.
func (s *Server) Run(ctx context.Context, l net.Listener) error {
	web := &http.Server{
		Handler: http.HandlerFunc(s.route), TLSConfig: s.TLS, MaxHeaderBytes: httpserver.MaxHeaderBytes,
		ReadHeaderTimeout: 10 * time.Second, ReadTimeout: httpserver.ReadTimeout,
		WriteTimeout: httpserver.WriteTimeout, IdleTimeout: 2 * time.Minute,
		HTTP2:    &http.HTTP2Config{WriteByteTimeout: s.Gateway.cfg.StallTimeout},
		ErrorLog: httpserver.ErrorLog(s.Gateway.cfg.Logger),
	}
	l = netutil.LimitListener(unsentLimiter{l}, s.Gateway.Connections())
	failed := make(chan error, 1)
	go func() {
		if s.TLS != nil {
			failed <- web.ServeTLS(l, "", "")
		} else {
			failed <- web.Serve(l)
		}
	}()
	var err error
	select {
	case err = <-failed:
		err = fmt.Errorf("serve HTTP: %w", err)
	case <-ctx.Done():
		// A load balancer sends new requests until it has noticed the shutdown.
		s.leaving.Store(true)
		time.Sleep(s.ShutdownDelay)
	}
	s.Gateway.Close()
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeGrace)
	defer cancel()
	if web.Shutdown(grace) != nil {
		_ = web.Close() // disconnects stalled callers
	}
	return err
}

// unsentLimiter applies [limitUnsent] to each connection.
type unsentLimiter struct{ net.Listener }

func (l unsentLimiter) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	limitUnsent(conn)
	return conn, err
}

func (s *Server) unready() error {
	if s.leaving.Load() || s.Gateway.stopping.Err() != nil {
		return shuttingDown()
	}
	if s.Ready != nil {
		return s.Ready()
	}
	return nil
}

func (s *Server) route(w http.ResponseWriter, r *http.Request) {
	c := &call{g: s.Gateway, w: w, r: r}
	if s.leaving.Load() && !c.wantsSocket() {
		w.Header().Set("Connection", "close") // the caller's next connection reaches another gateway
	}
	switch r.URL.Path {
	case "/livez":
		c.respond(http.StatusOK, "text/plain", []byte("ok\n"))
	case "/readyz":
		if err := s.unready(); err != nil {
			c.fail(err)
			return
		}
		c.respond(http.StatusOK, jsonType, []byte(`{"ready":true}`+"\n"))
	case "/metrics":
		if err := s.authorizeScrape(r); err != nil {
			c.fail(err)
			return
		}
		promhttp.HandlerFor(s.Metrics, promhttp.HandlerOpts{}).ServeHTTP(w, r)
	default:
		s.Handler.ServeHTTP(w, r)
	}
}

// authorizeScrape admits a credential that may read the control plane's metrics. While the control
// plane is down, it admits the credential that was accepted last.
func (s *Server) authorizeScrape(r *http.Request) error {
	denied := code.New(code.Unauthenticated, "a metrics key or an operator's token is required")
	credential, ok := control.BearerToken(r.Header.Get("Authorization"))
	if !ok {
		return denied
	}
	hash := sha256.Sum256([]byte(credential))
	for _, base := range s.Gateway.cfg.ControlPlanes {
		switch s.scrapeStatus(r.Context(), base, credential) {
		case http.StatusOK:
			s.scraper.Store(hash)
			return nil
		case http.StatusUnauthorized:
			s.scraper.CompareAndSwap(hash, [sha256.Size]byte{})
			return denied
		}
	}
	if s.scraper.Load() == hash {
		return nil
	}
	return code.New(code.Unavailable, "no control plane is available to verify the credential")
}

// scrapeStatus returns 0 if the control plane does not respond.
func (s *Server) scrapeStatus(ctx context.Context, base, credential string) int {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	if s.Gateway.scrapes.Acquire(ctx, 1) != nil {
		return 0
	}
	defer s.Gateway.scrapes.Release(1)
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, strings.TrimSuffix(base, "/")+"/metrics", nil)
	if err != nil {
		return 0
	}
	req.Header.Set("Authorization", "Bearer "+credential)
	transport := &http.Transport{TLSClientConfig: s.Gateway.pool.trust.Clone(), DisableKeepAlives: true, DialContext: netdial.Dialer{}.DialContext}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	return resp.StatusCode
}
