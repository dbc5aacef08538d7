// SPDX-License-Identifier: Apache-2.0

package console

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"margay.dev/internal/httpserver"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/netdial"
	"margay.dev/wire/wait"
)

const (
	probeTimeout = time.Second
	proxyTimeout = 50 * time.Second // below the server's write timeout
	maxProxyBody = 8 << 20          // the largest that the control plane accepts
)

type proxy struct {
	instances []*url.URL
	preferred atomic.Int32
	forward   httputil.ReverseProxy
	log       *slog.Logger
}

// NewProxy returns a handler that forwards the control plane's public routes to one of its
// instances. It adds no credential and never repeats a change. If ca is empty, it trusts the
// system's roots.
func NewProxy(instances []string, ca []byte, log *slog.Logger) (http.Handler, error) {
	if len(instances) == 0 {
		return nil, errors.New("a control plane address is required")
	}
	p := &proxy{log: log}
	for _, address := range instances {
		u, err := url.Parse(strings.TrimSpace(address))
		if err != nil {
			return nil, fmt.Errorf("control plane address: %w", err)
		}
		p.instances = append(p.instances, u)
	}
	trust := &tls.Config{MinVersion: tls.VersionTLS13, CurvePreferences: netdial.Curves()}
	if len(ca) > 0 {
		if trust.RootCAs = x509.NewCertPool(); !trust.RootCAs.AppendCertsFromPEM(ca) {
			return nil, errors.New("the CA holds no PEM certificate")
		}
	}
	p.forward = httputil.ReverseProxy{
		Rewrite: p.rewrite, ModifyResponse: adaptResponse, ErrorHandler: p.fail, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		Transport: &http.Transport{
			TLSClientConfig: trust, ForceAttemptHTTP2: true, MaxConnsPerHost: 64, IdleConnTimeout: time.Minute,
			DialContext: netdial.Dialer{Timeout: control.DefaultTimeout}.DialContext, TLSHandshakeTimeout: control.DefaultTimeout,
			HTTP2: &http.HTTP2Config{SendPingTimeout: control.DefaultTimeout, PingTimeout: control.DefaultTimeout},
		},
	}
	return p, nil
}

func (p *proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch clean := path.Clean(r.URL.Path); {
	case !strings.HasPrefix(clean, "/v1/") && clean != "/openapi.json" && clean != "/.well-known/jwks.json":
		noSuchPath(w, r)
	case r.ContentLength > maxProxyBody:
		writeProblem(w, code.New(code.TooLarge, "the body is larger than %d bytes", maxProxyBody))
	default:
		ctx, cancel := wait.WithStallTimeout(r.Context(), proxyTimeout)
		defer cancel()
		r = r.WithContext(ctx)
		r.Body = wait.Body(ctx, r.Body)
		httpserver.ExtendDeadlines(&p.forward).ServeHTTP(w, r)
	}
}

func (p *proxy) rewrite(r *httputil.ProxyRequest) {
	r.SetURL(p.choose(r.In.Context()))
	if caller, _, err := net.SplitHostPort(r.In.RemoteAddr); err == nil {
		r.Out.Header.Set("X-Forwarded-For", caller)
	}
	for _, name := range []string{"Cookie", "Connection", "Upgrade"} {
		r.Out.Header.Del(name)
	}
}

func adaptResponse(res *http.Response) error {
	res.Body = wait.Body(res.Request.Context(), res.Body)
	// This keeps a client at this gateway. It may be unable to reach those that the control plane names.
	res.Header.Del(control.GatewaysHeader)
	// A node's own gateway has set this, and this one sets it too.
	res.Header.Del(control.TimeHeader)
	return nil
}

// choose returns an instance that is ready, or else one that responds: without its database, an
// instance still describes the cluster. Probing first keeps changes away from a frozen instance.
func (p *proxy) choose(ctx context.Context) *url.URL {
	if len(p.instances) == 1 {
		return p.instances[0]
	}
	first := int(p.preferred.Load())
	chosen, responded := first, false
	for n := range p.instances {
		i := (first + n) % len(p.instances)
		status := p.probe(ctx, p.instances[i])
		if status == http.StatusOK {
			chosen = i
			break
		}
		if status != 0 && !responded {
			chosen, responded = i, true
		}
	}
	p.preferred.Store(int32(chosen))
	return p.instances[chosen]
}

// probe asks an instance whether it is ready. The status is 0 if it does not respond.
func (p *proxy) probe(ctx context.Context, instance *url.URL) (status int) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, instance.JoinPath("readyz").String(), nil)
	if err != nil {
		return 0
	}
	res, err := p.forward.Transport.RoundTrip(req)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	return res.StatusCode
}

// fail leaves the cause out of the response, because the caller may be unauthenticated.
func (p *proxy) fail(w http.ResponseWriter, r *http.Request, err error) {
	if !errors.Is(err, context.Canceled) {
		p.log.Warn("the gateway cannot reach the control plane", "error", err)
	}
	problem := code.New(code.Unavailable, "the gateway cannot reach the control plane")
	op, isNetwork := errors.AsType[*net.OpError](err)
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	unsent := untrusted || (isNetwork && op.Op == "dial")
	if !unsent && r.Method != http.MethodGet && r.Method != http.MethodHead && r.URL.Path != "/v1/token" {
		problem = code.New(code.OutcomeUnknown, "the control plane did not respond; it may have applied the change")
	}
	writeProblem(w, problem)
}
