// SPDX-License-Identifier: Apache-2.0

package registrytest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"margay.dev/cluster/margaytest"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/node"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func got[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		noError(t, err)
		return v
	}
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// same compares the printed forms.
func same(t testing.TB, got, want any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// codeOf returns the registry's error code; 0 for no error, and -1 for any other.
func codeOf(err error) int {
	if refusal, ok := errors.AsType[*sr.ResponseError](err); ok {
		return refusal.ErrorCode
	} else if err != nil {
		return -1
	}
	return 0
}

func fails(t testing.TB, err error, code int) {
	t.Helper()
	if codeOf(err) != code {
		t.Errorf("got the error %v, want code %d", err, code)
	}
}

func errOf[T any](_ T, err error) error { return err }

// record returns an Avro schema with one optional field. Those with different fields are compatible.
func record(field string) sr.Schema {
	return sr.Schema{Schema: fmt.Sprintf(`{"type":"record","name":"R","fields":[{"name":%q,"type":"int","default":0}]}`, field)}
}

// site is a registry as its users reach it. Consecutive requests go to different brokers.
type site struct {
	t    testing.TB
	http *http.Client
	urls []string
	key  string // the owner's
}

type roundRobin struct {
	*http.Transport
	hosts []string
	next  atomic.Uint32
}

func (r *roundRobin) RoundTrip(request *http.Request) (*http.Response, error) {
	request = request.Clone(request.Context())
	request.URL.Host = r.hosts[int(r.next.Add(1))%len(r.hosts)]
	return r.Transport.RoundTrip(request)
}

func newSite(t testing.TB, dial func(context.Context, string, string) (net.Conn, error), cc control.Context, urls ...string) site {
	transport := &roundRobin{Transport: &http.Transport{DialContext: dial, TLSClientConfig: trust(cc), MaxIdleConnsPerHost: 16}}
	t.Cleanup(transport.CloseIdleConnections)
	for _, url := range urls {
		_, host, _ := strings.Cut(url, "://")
		transport.hosts = append(transport.hosts, host)
	}
	return site{t, &http.Client{Transport: transport}, urls, cc.APIKey}
}

func trust(cc control.Context) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(cc.CA))
	return &tls.Config{RootCAs: roots}
}

func (s site) client(opts ...sr.ClientOpt) *sr.Client {
	return got(sr.NewClient(append(opts, sr.URLs(s.urls[0]), sr.HTTPClient(s.http))...))(s.t)
}

func (s site) owner() *sr.Client { return s.client(sr.BasicAuth("default/default", s.key)) }

// do sends a request as the owner, and returns the status and the body. header has names and values.
func (s site) do(method, path, body string, header ...string) string {
	s.t.Helper()
	request := got(http.NewRequest(method, s.urls[0]+path, strings.NewReader(body)))(s.t)
	request.SetBasicAuth("default/default", s.key)
	for i := 0; i < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	response, err := s.http.Do(request)
	if err != nil {
		s.t.Fatal(err)
	}
	defer response.Body.Close()
	return fmt.Sprintf("%d %s", response.StatusCode, got(io.ReadAll(response.Body))(s.t))
}

func withRegistry(c *node.Config) { c.SchemaRegistry = &node.SchemaRegistry{} }

func startNode(t testing.TB, edits ...margaytest.Option) (*margaytest.Node, site) {
	onFreePort := func(c *node.Config) { c.SchemaRegistry = &node.SchemaRegistry{Listen: "127.0.0.1:0"} }
	n := margaytest.Start(t, append([]margaytest.Option{onFreePort}, edits...)...)
	return n, newSite(t, n.Network().DialContext, n.Context(), n.SchemaRegistry())
}

// cluster is three brokers that serve the registry with TLS.
type cluster struct {
	site
	b     *bubble.Bubble
	entry *bubble.Node
	nodes map[string]*bubble.Node
}

func newCluster(t *testing.T, b *bubble.Bubble, entry *bubble.Node, nodes map[string]*bubble.Node) cluster {
	var urls []string
	for _, n := range nodes {
		urls = append(urls, n.SchemaRegistry())
	}
	c := cluster{newSite(t, b.Network.Dial, entry.Context(), urls...), b, entry, nodes}
	api := entry.API()
	eventually(t, "three copies of the registry's cache", func() bool {
		shard, err := cacheShard(t, api)
		return err == nil && shard.State == control.ShardOnline && len(shard.Replicas) == 3
	})
	return c
}

var eventually = await.Poll{Every: 200 * time.Millisecond, Limit: 5 * time.Minute}.True

func startJoined(t *testing.T, b *bubble.Bubble) cluster {
	entry, nodes := b.StartJoined(withRegistry)
	return newCluster(t, b, entry, nodes)
}

func cacheShard(t testing.TB, api *control.Client) (control.ShardDocument, error) {
	name := strings.Split(control.SchemasLog, "/")
	shards, err := api.Shards(t.Context(), name[0], name[1], name[2])
	if err != nil {
		return control.ShardDocument{}, err
	}
	return shards[0], nil
}

// at returns the registry of one broker.
func (c cluster) at(name string) site {
	return newSite(c.t, c.b.Network.Dial, c.entry.Context(), c.nodes[name].SchemaRegistry())
}

func newKey(t testing.TB, api *control.Client, name string, grants ...token.Grant) string {
	t.Helper()
	return got(api.Tenancy().Keys(control.DefaultTenant).Create(t.Context(), control.APIKeySpec{Name: name, Grants: grants}))(t).Secret
}

func grant(action token.Action, resource string, keys ...string) token.Grant {
	return token.Grant{Actions: []token.Action{action}, Resource: "default/" + resource, Keys: keys}
}
