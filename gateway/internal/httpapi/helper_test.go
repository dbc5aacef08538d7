// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/margaytest"
	"margay.dev/controlplane/api"
	"margay.dev/node"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestMain(m *testing.M) { cluster.Main(m) }

const (
	namespace = "/v1/tenants/default/namespaces/default"
	patience  = time.Minute
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

var eventually = await.Poll{Every: 10 * time.Millisecond}.True

// caller sends requests below a base URL with one credential.
type caller struct {
	t                testing.TB
	http             *http.Client
	base, credential string
}

func newCaller(t testing.TB, url, credential string) caller {
	hc := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}, Timeout: 3 * patience}
	t.Cleanup(hc.CloseIdleConnections)
	return caller{t, hc, url + namespace, credential}
}

func (c caller) as(credential string) caller { c.credential = credential; return c }

// send takes a request as "METHOD /path", and headers as names and values.
func (c caller) send(request string, body io.Reader, headers ...string) *http.Response {
	return must(c.trySend(request, body, headers...))
}

func (c caller) trySend(request string, body io.Reader, headers ...string) (*http.Response, error) {
	method, path, _ := strings.Cut(request, " ")
	req := must(http.NewRequestWithContext(c.t.Context(), method, c.base+path, body))
	req.Header.Set("Authorization", "Bearer "+c.credential)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	return c.http.Do(req)
}

type reply struct {
	status int
	header http.Header
	body   string
}

func (c caller) try(request, body string, headers ...string) reply {
	resp := c.send(request, strings.NewReader(body), headers...)
	defer resp.Body.Close()
	return reply{resp.StatusCode, resp.Header, string(must(io.ReadAll(resp.Body)))}
}

func (c caller) want(status int, request, body string, headers ...string) reply {
	c.t.Helper()
	r := c.try(request, body, headers...)
	if r.status != status {
		c.t.Errorf("%.200s %q: status %d, want %d: %.500s", request, headers, r.status, status, r.body)
	}
	return r
}

func parse[T any](text string) T {
	v := new(T)
	return *must(v, json.Unmarshal([]byte(text), v))
}

// events reads an SSE response.
type events struct {
	io.Closer
	t     testing.TB
	lines *bufio.Reader
	id    string
	ready string // the data of the first event
}

func (c caller) tail(path string, headers ...string) *events {
	c.t.Helper()
	resp := c.send("GET "+path, nil, append(headers, "Accept", eventsType)...) //nolint:bodyclose // ends with the test's context
	if resp.StatusCode != http.StatusOK {
		c.t.Fatalf("tail %s: %s", path, must(io.ReadAll(resp.Body)))
	}
	e := &events{Closer: resp.Body, t: c.t, lines: bufio.NewReader(resp.Body)}
	e.ready = e.want(eventReady)
	return e
}

func (e *events) line() (field, value string) {
	e.t.Helper()
	text, err := e.lines.ReadString('\n')
	if err != nil || strings.ContainsAny(text, "\r<") {
		e.t.Fatalf("read %.200q: %v", text, err)
	}
	field, value, _ = strings.Cut(strings.TrimSuffix(text, "\n"), ": ")
	return field, value
}

// want returns the data of the next event, which must have the given name.
func (e *events) want(name string) string {
	e.t.Helper()
	for got := eventMessage; ; {
		switch field, value := e.line(); field {
		case "event":
			got = value
		case "id":
			e.id = value
		case "data":
			if got != name {
				e.t.Fatalf("got event %s, want %s: %.500s", got, name, value)
			}
			return value
		}
	}
}

// fixture is a node with a gateway on its HTTP port.
type fixture struct {
	caller
	node    *margaytest.Node
	gateway *Gateway
	plane   http.Handler // the control plane without the gateway
	api     *api.API     // plane without the node's middleware
	control *control.Client
}

// simulate runs a test in virtual time, or on real sockets if MARGAY_TEST_SOCKETS is set. The test may
// not be parallel.
func simulate(t *testing.T, test func(*testing.T)) {
	if os.Getenv("MARGAY_TEST_SOCKETS") != "" {
		test(t)
		return
	}
	synctest.Test(t, func(t *testing.T) {
		// The clock starts in 2000. Brokers refuse earlier times, and count Kafka's epochs from 2025.
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)))
		test(t)
	})
}

// start runs a node with the stream s, the cache c and the queue q, of two shards each.
func start(t *testing.T, cfg Config, changes ...func(*node.Config)) *fixture {
	f := &fixture{}
	cfg.dialPlane = f.dial
	cfg.Transport = client.WithPacketConn(func(ctx context.Context, _ string) (net.PacketConn, error) {
		return f.node.Network().ListenPacket(ctx, "udp", "127.0.0.1:0")
	})
	f.node = margaytest.Start(t, margaytest.With(func(n *node.Config) {
		for _, change := range changes {
			change(n)
		}
		n.Frontend = func(b node.Backend) (node.Frontend, error) {
			cfg.Brokers, cfg.ControlPlanes, cfg.CA, cfg.Registerer = []string{b.Broker}, []string{b.HTTP}, b.CA, b.Registerer
			f.gateway, f.plane = must(New(cfg)), b.API
			f.api, _ = b.BareAPI.(*api.API) // nil on a joined node
			return node.Frontend{Handler: f.gateway.Handler(b.API), Close: f.gateway.Close}, nil
		}
	}))
	if f.gateway == nil {
		t.Skip("only a single node has a built-in gateway")
	}
	cc := f.node.Context()
	f.caller = caller{t: t, credential: cc.APIKey}
	f.caller, f.control = f.callerAt(f.node.HTTP()), f.node.Control()
	for _, preset := range []string{"stream", "cache", "queue"} {
		f.create(preset)
	}
	return f
}

func (f *fixture) dial(ctx context.Context, network, address string) (net.Conn, error) {
	return f.node.Network().DialContext(ctx, network, address)
}

// callerAt returns a caller with the fixture's credential and its own connections.
func (f *fixture) callerAt(url string) caller {
	c := newCaller(f.t, url, f.credential)
	c.http.Transport.(*http.Transport).DialContext = f.dial
	return c
}

// newServer returns a server on the node's network that has not started.
func (f *fixture) newServer(h http.Handler) *httptest.Server {
	listener := must(f.node.Network().Listen(f.t.Context(), "tcp", "127.0.0.1:0"))
	return &httptest.Server{Listener: listener, Config: &http.Server{Handler: h}}
}

func (f *fixture) create(preset string) {
	f.operator().want(201, "POST /"+preset+"s", `{"shards":2,"name":"`+preset[:1]+`"}`, "Content-Type", jsonType)
}

func (f *fixture) operator() caller {
	return f.as(f.node.Token("default", time.Hour, token.FullGrant()))
}

func (f *fixture) key(name, grant string) caller {
	spec := control.APIKeySpec{Name: name, Grants: []token.Grant{must(token.ParseGrant(grant))}}
	return f.as(must(f.control.Tenancy().Keys("default").Create(context.Background(), spec)).Secret)
}

// another runs a second gateway for the node. The function starts its server.
func (f *fixture) another(start func(*httptest.Server)) caller {
	cfg := f.gateway.cfg
	cfg.Registerer = nil
	g := must(New(cfg))
	server := f.newServer(g.Handler(http.NotFoundHandler()))
	start(server)
	server.Client().Transport.(*http.Transport).DialContext = f.dial
	f.t.Cleanup(func() { g.Close(); server.Close() })
	return caller{f.t, server.Client(), server.URL + namespace, f.credential}
}

func (c caller) records(query string) []Record {
	c.t.Helper()
	return parse[recordPage](c.want(200, "GET /streams/s/records?"+query, "").body).Items
}

func (c caller) receive(query string) []message {
	c.t.Helper()
	return parse[messageList](c.want(200, "POST /queues/q/groups/g/receive?"+query, "").body).Items
}

func (m message) do(verb string) string {
	return "POST /queues/q/groups/g/receipts/" + m.Receipt + "/" + verb
}
