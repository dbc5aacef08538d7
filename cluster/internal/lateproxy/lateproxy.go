// SPDX-License-Identifier: Apache-2.0

// Package lateproxy is an HTTP proxy on loopback that delivers whole requests late and twice, as load
// balancers and service meshes do. It changes no request, and invents no response.
package lateproxy

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync"
	"time"

	"margay.dev/wire/wait"
)

const (
	// The proxy keeps at most maxKept requests of up to maxBody bytes. Others pass undisturbed.
	maxKept, maxBody = 1024, 256 << 10
	// deliveryTimeout ends a request whose client has gone, which may be a long poll.
	deliveryTimeout = 5 * time.Second
)

// Fate is what the proxy does with a request.
type Fate int

// The fates of a request.
const (
	Pass       Fate = iota
	Late            // closes the client's connection, and delivers the request later
	Twice           // passes the request and its response, and delivers a copy later
	Unanswered      // delivers the request, and closes the client's connection
)

// Policy returns a request's fate, and the lag of its late delivery. It is called concurrently.
type Policy func(*http.Request) (Fate, time.Duration)

// Proxy forwards requests to one server. It is safe for concurrent use.
type Proxy struct {
	// URL is the proxy's base URL. It has no TLS.
	URL string

	target    *url.URL
	policy    Policy
	transport *http.Transport
	forward   *httputil.ReverseProxy
	server    *http.Server
	serving   sync.WaitGroup

	mu   sync.Mutex
	kept map[*keptRequest]bool // nil once the proxy is closed
}

// keptRequest is a request that awaits its late delivery.
type keptRequest struct {
	hurry context.CancelFunc // ends the lag
	done  chan struct{}      // closed after the delivery
}

// Start starts a proxy for the server at a base URL. The caller must call [Proxy.Close].
func Start(target string, trust *tls.Config, policy Policy) (_ *Proxy, err error) {
	p := &Proxy{policy: policy, kept: map[*keptRequest]bool{}}
	if p.target, err = url.Parse(target); err != nil {
		return nil, err
	}
	listener, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, err
	}
	p.URL = "http://" + listener.Addr().String()
	p.transport = &http.Transport{
		TLSClientConfig: trust, TLSHandshakeTimeout: deliveryTimeout, DisableCompression: true,
		MaxIdleConnsPerHost: 64, IdleConnTimeout: 5 * time.Second,
	}
	quiet := log.New(io.Discard, "", 0) // broken connections are expected
	p.forward = &httputil.ReverseProxy{
		Transport: p.transport, ErrorLog: quiet,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL = p.locate(r.In)
			r.Out.Header["X-Forwarded-For"] = r.In.Header["X-Forwarded-For"]
		},
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { hangUp() },
	}
	p.server = &http.Server{Handler: http.HandlerFunc(p.serve), ErrorLog: quiet, ReadHeaderTimeout: time.Minute}
	p.serving.Go(func() { _ = p.server.Serve(listener) }) // until Close
	return p, nil
}

// hangUp ends the calling handler, and closes its connection without a response.
func hangUp() { panic(http.ErrAbortHandler) }

// locate returns the URL of a request at the server.
func (p *Proxy) locate(r *http.Request) *url.URL {
	u := *r.URL
	u.Scheme, u.Host = p.target.Scheme, p.target.Host
	return &u
}

func (p *Proxy) serve(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength < 0 || r.ContentLength > maxBody {
		_ = http.NewResponseController(w).EnableFullDuplex() // HTTP/1 supports it
		p.forward.ServeHTTP(w, r)
		return
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		hangUp()
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	switch fate, lag := p.policy(r); fate {
	case Pass:
	case Late:
		if p.keep(r, body, lag) {
			hangUp()
		}
	case Twice:
		// The copy must not overtake the request, or a conditional change would be refused because of itself.
		defer p.keep(r, body, lag)
	case Unanswered:
		p.deliver(r, body)
		hangUp()
	}
	p.forward.ServeHTTP(w, r)
}

// keep delivers a request after a lag. It reports false if the proxy is full or closed.
func (p *Proxy) keep(r *http.Request, body []byte, lag time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.kept == nil || len(p.kept) >= maxKept {
		return false
	}
	ctx, hurry := context.WithCancel(context.Background())
	k := &keptRequest{hurry, make(chan struct{})}
	p.kept[k] = true
	r = r.Clone(ctx)
	p.serving.Go(func() {
		defer close(k.done)
		defer hurry()
		wait.Sleep(ctx, lag)
		p.deliver(r, body)
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.kept, k)
	})
	return true
}

// deliver sends a request, and discards its response. A failure loses the request, as a proxy may.
func (p *Proxy) deliver(r *http.Request, body []byte) {
	ctx, cancel := context.WithTimeout(context.Background(), deliveryTimeout)
	defer cancel()
	out, err := http.NewRequestWithContext(ctx, r.Method, p.locate(r).String(), bytes.NewReader(body))
	if err != nil {
		return
	}
	out.Host, out.Header = r.Host, r.Header
	if res, err := p.transport.RoundTrip(out); err == nil {
		_, _ = io.Copy(io.Discard, res.Body)
		res.Body.Close()
	}
}

// Flush delivers the requests that the proxy keeps now, and waits for that.
func (p *Proxy) Flush() {
	p.mu.Lock()
	var deliveries []chan struct{}
	for k := range p.kept {
		k.hurry()
		deliveries = append(deliveries, k.done)
	}
	p.mu.Unlock()
	for _, done := range deliveries {
		<-done
	}
}

// Close closes the clients' connections, and delivers the requests that the proxy keeps.
func (p *Proxy) Close() {
	_ = p.server.Close() // its clients see any failure
	p.mu.Lock()
	for k := range p.kept {
		k.hurry()
	}
	p.kept = nil
	p.mu.Unlock()
	p.serving.Wait()
	p.transport.CloseIdleConnections()
}
