// SPDX-License-Identifier: Apache-2.0

package promote

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/transfer/copies"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/standby"
	"margay.dev/wire/control"
)

// interceptor may respond to a request instead of the primary, and reports whether it has.
type interceptor func(http.ResponseWriter, *http.Request) bool

// switchRig is a primary in virtual time. Its standbys reach its control plane through a proxy.
type switchRig struct {
	t         *testing.T
	node      *margaytest.Node
	proxy     string
	intercept atomic.Pointer[interceptor]
}

// withPrimary runs a test with a node that has the stream s.
func withPrimary(t *testing.T, test func(*testing.T, *switchRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := startPrimary(t, t.TempDir())
		cc := r.node.Context()
		_, err := r.node.Control().CreateStream(t.Context(), cc.Tenant, cc.Namespace, control.StreamSpec{Name: "s"})
		r.must(err)
		r.must(r.publish())
		test(t, r)
	})
}

func startPrimary(t *testing.T, dir string, options ...margaytest.Option) *switchRig {
	r := &switchRig{t: t, node: margaytest.Start(t, append(options, margaytest.With(func(c *node.Config) { c.Dir = dir }))...)}
	network := r.node.Network()
	target, err := url.Parse(r.node.HTTP())
	r.must(err)
	transport := &http.Transport{DialContext: network.DialContext}
	forward := &httputil.ReverseProxy{Transport: transport, Rewrite: func(p *httputil.ProxyRequest) { p.SetURL(target) }}
	listener, err := network.Listen(t.Context(), "tcp", "127.0.0.1:0")
	r.must(err)
	r.proxy = "http://" + listener.Addr().String()
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if intercept := r.intercept.Load(); intercept == nil || !(*intercept)(w, request) {
			forward.ServeHTTP(w, request)
		}
	})}
	var serving sync.WaitGroup
	serving.Go(func() { server.Serve(listener) })
	t.Cleanup(func() {
		server.Close()
		serving.Wait()
		transport.CloseIdleConnections()
	})
	return r
}

func (r *switchRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *switchRig) onRequest(intercept interceptor) { r.intercept.Store(&intercept) }

func (r *switchRig) publish() error {
	_, err := r.node.Connect().Publisher("s").Publish(r.t.Context(), client.Record{Value: []byte("v")})
	return err
}

func (r *switchRig) order() control.ReadOnly {
	r.t.Helper()
	status, err := r.node.Control().ReadOnly(r.t.Context())
	r.must(err)
	return status.ReadOnly
}

func (r *switchRig) source(apiKey string) *copies.Client {
	cc := r.node.Context()
	cc.HTTP, cc.APIKey = r.proxy, apiKey
	cfg := cc.Client()
	cfg.Dial = r.node.Network().DialContext
	rest, err := control.NewClient(cfg)
	r.must(err)
	r.t.Cleanup(rest.Close)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(cc.CA))
	return &copies.Client{
		REST: rest, TLS: &tls.Config{RootCAs: roots}, Connect: r.node.Network().DialQUIC, Timeout: 10 * time.Second, Wait: 10 * time.Second,
	}
}

// follow runs a standby in dir until it is current. All standbys have the same name.
func (r *switchRig) follow(dir string) string {
	r.t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(r.t.Context(), 2*time.Second)
	defer cancel()
	r.must(standby.Run(ctx, disk.OS(), dir, standby.Options{Source: r.source(r.node.Context().APIKey), Name: "b"}))
	state, err := standby.Read(disk.OS(), dir)
	r.must(err)
	if state.AsOf().Before(began) {
		r.t.Fatalf("the standby is not current: %+v", state.Shards)
	}
	return dir
}

// planned returns the options of an operator's switch.
func (r *switchRig) planned(newSite string) Options {
	follow := standby.Options{Source: r.source(r.node.Context().APIKey)}
	return Options{Switch: &Switch{Follow: follow, NewSite: newSite, Step: func(string) {}}}
}

func (r *switchRig) promote(dir string, o Options) (*Report, error) {
	return Run(r.t.Context(), disk.OS(), dir, o)
}
