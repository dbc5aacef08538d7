// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"strings"
	"testing"

	"margay.dev/wire/control"
)

func TestGatewaysOverTLS(t *testing.T) {
	h := newHome(t)
	h.env = append(h.env, "MARGAY_TIMEOUT=1m")
	listen := func(args ...string) string {
		p := h.start(append(args, "-o", "json")...)
		p.await(p.out, "\n")
		return objects[struct{ HTTP string }](t, p.out.String())[0].HTTP
	}
	builtIn := listen("serve", "--data", h.path("node"), "--listen", "127.0.0.1:0", "--http", "0.0.0.0:0")
	h.ok("stream", "create", "s")
	h.ok("cert", "--dir", h.path("certs"), "web")
	separate := listen("gateway", "--listen", "127.0.0.1:0", "--origins", "HTTPS://App.example:443/",
		"--tls-cert", h.path("certs/web.crt"), "--tls-key", h.path("certs/web.key"))

	cc, err := control.LoadContext(h.path("node/context.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	ca, _ := os.ReadFile(h.path("certs/ca.crt"))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(append(ca, cc.CA...))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	for url, origin := range map[string]string{builtIn: "", separate: "https://app.example"} {
		req, _ := http.NewRequest(http.MethodPost, url+"/v1/tenants/default/namespaces/default/streams/s/records", nil)
		req.Header = http.Header{"Authorization": {"Bearer " + cc.APIKey}, "Origin": {"https://app.example"}}
		resp, err := transport.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK || resp.TLS == nil || resp.Header.Get("Access-Control-Allow-Origin") != origin {
			t.Errorf("%s: %s with %v", url, resp.Status, resp.Header)
		}
	}
	for flags, code := range map[string]int{
		"--listen 0.0.0.0:0": 2, "--tls-cert none": 2, "--origins app.example": 2, "--brokers 127.0.0.1": 2,
		"--listen " + strings.TrimPrefix(separate, "https://"): 4,
	} {
		if got := h.run("", strings.Fields("gateway "+flags)...); got.code != code {
			t.Errorf("gateway %s: exit %d, want %d\n%s", flags, got.code, code, got.err)
		}
	}
}

func TestOnlyTheControlPlaneNamesGateways(t *testing.T) {
	h := newHome(t)
	h.ok("cert", "cp1")
	for _, bad := range []string{"http://web:7424", "web:7424", "https://", "https://me@web", "https://web?a"} {
		got := h.run("", "controlplane", "--listen", "127.0.0.1:0", "--data", "catalog", "--gateways", bad)
		if got.code != 2 || !strings.Contains(got.err, "--gateways") {
			t.Errorf("%s: exit %d\n%s", bad, got.code, got.err)
		}
	}
	const named = "https://a.invalid:7424,https://b.invalid"
	h.env = append(h.env, "MARGAY_GATEWAYS="+named)
	plane := h.start("controlplane", "--listen", "127.0.0.1:0", "--data", "catalog", "--write-context", "admin.yaml")
	plane.await(plane.out, "is ready")
	k, err := control.LoadContext(h.path("admin.yaml"))
	h.must(err)
	gateway := h.start("gateway", "--listen", "127.0.0.1:0", "--brokers", "b1.invalid", "--controlplane", k.HTTP, "--ca", "certs/ca.crt", "-o", "raw")
	gateway.await(gateway.out, "\n")

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(k.CA))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	for url, want := range map[string]string{k.HTTP: named, strings.TrimSpace(gateway.out.String()): ""} {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, url+"/v1/unknown", nil)
		resp, err := transport.RoundTrip(req)
		h.must(err)
		resp.Body.Close()
		if got := resp.Header.Get(control.GatewaysHeader); resp.StatusCode != http.StatusNotFound || got != want {
			t.Errorf("%s: %s names the gateways %q, want %q", url, resp.Status, got, want)
		}
	}
}

func allowsOrigin(t *testing.T, gateway, origin string) bool {
	t.Helper()
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodOptions, gateway+"/v1/tenants/t/namespaces/n/streams/s/records", nil)
	req.Header.Set("Origin", origin)
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	return resp.Header.Get("Access-Control-Allow-Origin") == origin
}

func TestUnusedSettingsAreReported(t *testing.T) {
	h := newHome(t)
	h.env = append(h.env, "MARGAY_GATEWAY_ORIGINS=https://app.example")
	node := h.start("serve", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--set", "cluster.certs=a")
	node.await(node.err, "keys=[cluster.certs]")
	node.await(node.out, "margay serves at")
	gateway := h.start("gateway", "--listen", "127.0.0.1:0")
	gateway.await(gateway.err, "variable=MARGAY_GATEWAY_ORIGINS")
	// The broker warns before it finds that it has no certificate.
	broker := h.run("", "broker", "--name", "b1", "--certs", h.path("none"), "--controlplane", "https://127.0.0.1:0",
		"--data", h.path("b1"), "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")
	if !strings.Contains(broker.err, "keys=[gateway.origins]") {
		t.Errorf("the broker logged:\n%s", broker.err)
	}
}
