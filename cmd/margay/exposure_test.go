// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// statusOf requests a URL with a credential, which may be empty. The client trusts only ca.
func statusOf(t *testing.T, address, credential string, ca []byte) int {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil)
	if err != nil {
		t.Fatal(err)
	}
	if credential != "" {
		req.Header.Set("Authorization", "Bearer "+credential)
	}
	res, err := (&http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	return res.StatusCode
}

func TestContextSendsNoKeyToTheSuccessorOfItsPorts(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	node := h.start("serve", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--set", "schema_registry.listen=127.0.0.1:0")
	node.await(node.out, "the schema registry is at")
	c, err := control.LoadContext(h.path(".config/margay/contexts/local.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	api, apiErr := url.Parse(c.HTTP)
	registry, registryErr := url.Parse(c.SchemaRegistry.URL)
	if err := cmp.Or(apiErr, registryErr); err != nil {
		t.Fatal(err)
	}
	h.ok("stream", "list")
	h.ok("schema", "list")

	// curl and browsers need no certificate.
	if got := statusOf(t, "http://"+api.Host+control.StatusPath, c.APIKey, nil); got != http.StatusOK {
		t.Errorf("plain HTTP: status %d", got)
	}
	if got := statusOf(t, "http://"+registry.Host+"/subjects", "", nil); got != http.StatusUnauthorized {
		t.Errorf("plain HTTP to the registry: status %d", got)
	}
	if link := h.ok("console", "-o", "raw"); !strings.HasPrefix(link, "http://"+api.Host) {
		t.Errorf("the console's link is %s", link)
	}

	node.signal(os.Interrupt)
	node.exit(time.Minute)
	for _, address := range []string{api.Host, registry.Host} {
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Skipf("another test has taken the port: %v", err)
		}
		other := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			t.Errorf("another program got %s %s", r.Method, r.URL)
		})}}
		other.Start()
		defer other.Close()
	}
	for _, command := range []string{"stream list", "console", "schema list"} {
		if r := h.run("", append(strings.Fields(command), "--timeout", "1s")...); r.code == 0 {
			t.Errorf("%s succeeded: %s", command, r.out)
		}
	}
}

func TestInvitationIsNoArgumentOfThePrintedCommand(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	node := h.start("serve", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0",
		"--set", "cluster.peer_listen=127.0.0.1:0", "--set", "cluster.control_listen=127.0.0.1:0")
	node.await(node.out, "margay serves at")
	if printed := h.ok("node", "invite", "--timeout", "1m"); !regexp.MustCompile(`^MARGAY_JOIN=mgi_\S+ margay serve\n$`).MatchString(printed) {
		t.Errorf("printed %q", printed)
	}
}

func TestStandbyMetricsNeedAKeyAndTLSOffLoopback(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.serve()
	key := strings.TrimSpace(h.ok("key", "create", "prometheus", "--grant", "metrics"))
	other := strings.TrimSpace(h.ok("key", "create", "app", "--grant", "subscribe:*"))
	start := func(dir string, flags ...string) (url string) {
		p := h.start(append([]string{"standby", "--name", dir, "--data", dir, "--metrics", "127.0.0.1:0"}, flags...)...)
		p.await(p.out, "has started")
		p.await(p.err, "/metrics")
		return regexp.MustCompile(`https?://\S+/metrics`).FindString(p.err.String())
	}
	check := func(url string, ca []byte) {
		await.True(t, "the standby to copy the key", func() bool { return statusOf(t, url, key, ca) == http.StatusOK })
		for _, credential := range []string{"", "mgk_wrong", other} {
			if got := statusOf(t, url, credential, ca); got != http.StatusUnauthorized {
				t.Fatalf("%s with %.9q: status %d", url, credential, got)
			}
		}
	}
	check(start("plain"), nil)

	_, err := identity.CreateCA(h.path("certs"), "company")
	if err := cmp.Or(err, identity.IssueNode(h.path("certs"), "own", "127.0.0.1")); err != nil {
		t.Fatal(err)
	}
	ca, err := os.ReadFile(h.path("certs/ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	secure := start("secure", "--tls-cert", "certs/own.crt", "--tls-key", "certs/own.key")
	if !strings.HasPrefix(secure, "https://") {
		t.Errorf("with a certificate, the metrics are at %s", secure)
	}
	check(secure, ca)

	if r := h.run("", "standby", "--data", "open", "--metrics", ":0"); r.code != 2 || !strings.Contains(r.err, "--tls-cert") {
		t.Errorf("on all addresses without a certificate: %+v", r)
	}
}
