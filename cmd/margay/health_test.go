// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"

	"margay.dev/client"
	"margay.dev/wire/control"
)

func (h *home) certificate(name string) *x509.Certificate {
	h.t.Helper()
	c, err := tls.LoadX509KeyPair(h.path("certs/"+name+".crt"), h.path("certs/"+name+".key"))
	if err != nil {
		h.t.Fatal(err)
	}
	return c.Leaf
}

func TestRenewalKeepsHostsAndRole(t *testing.T) {
	h := newHome(t)
	h.ok("cert", "--host", "z.example.com,a.example.com,192.0.2.1", "--role", "gateway", "gw")
	old := h.certificate("gw")
	h.ok("cert", "gw")
	renewed := h.certificate("gw")
	if renewed.Equal(old) || !slices.Equal(renewed.DNSNames, old.DNSNames) || len(renewed.IPAddresses) != len(old.IPAddresses) {
		t.Errorf("renewed for %v and %v", renewed.DNSNames, renewed.IPAddresses)
	}
	if slices.Contains(renewed.ExtKeyUsage, x509.ExtKeyUsageClientAuth) {
		t.Error("the gateway's renewed certificate can join the cluster")
	}
	h.ok("cert", "--host", "b.example.com", "gw")
	if got := h.certificate("gw"); got.VerifyHostname("b.example.com") != nil || got.VerifyHostname("a.example.com") == nil {
		t.Errorf("--host did not replace the hosts: %v", got.DNSNames)
	}
}

func TestReloadRefusesCertificateThatLocksClientsOut(t *testing.T) {
	h := newHome(t)
	h.ok("cert", "--host", "127.0.0.2,127.0.0.3", "cp1", "b1")
	plane := h.start("controlplane", "--certs", "certs", "--listen", "127.0.0.1:0", "--data", "catalog", "--write-context", "admin.yaml")
	plane.await(plane.out, "is ready")
	k, err := control.LoadContext(h.path("admin.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	b := h.start("broker", "--name", "b1", "--certs", "certs", "--controlplane", k.HTTP, "--data", "b1",
		"--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--advertise", "127.0.0.2")
	b.await(b.err, "msg=ready")
	reload := func(want string, args ...string) {
		t.Helper()
		h.ok(append([]string{"cert", "b1"}, args...)...)
		b.signal(syscall.SIGHUP)
		b.await(b.err, want)
	}
	reload("does not cover 127.0.0.2", "--host", "127.0.0.3")
	reload("not valid for client authentication", "--host", "127.0.0.2", "--role", "gateway")
	if strings.Contains(b.err.String(), "using the new certificate") {
		t.Error("the broker uses an unusable certificate")
	}
	reload("using the new certificate", "--host", "127.0.0.2", "--role", "broker")

	h.ok("cert", "--host", "127.0.0.2", "cp1")
	plane.await(plane.err, "does not cover 127.0.0.3")
}

func TestErrorNamesTheControlPlane(t *testing.T) {
	h := newHome(t)
	h.serve()
	k, err := control.LoadContext(h.path(".local/share/margay/context.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	k.HTTP = "http://" + l.Addr().String()
	if err := control.SaveContext(h.path("other.yaml"), k); err != nil {
		t.Fatal(err)
	}
	for _, state := range []string{"frozen", "down"} {
		r := h.run("", "pub", "s", "x", "--context", h.path("other.yaml"), "--timeout", "300ms")
		if r.code != 3 || !strings.Contains(r.err, "cannot reach the control plane at "+k.HTTP) || strings.Contains(r.err, k.Addresses[0]) {
			t.Errorf("with the control plane %s: %+v", state, r)
		}
		l.Close()
	}
}

func TestStatusNamesTheConnectionLimit(t *testing.T) {
	h := newHome(t)
	h.env = append(h.env, "MARGAY_LIMITS_CONNECTIONS=1", "MARGAY_TIMEOUT=1m")
	h.serve()
	k, err := control.LoadContext(h.path(".local/share/margay/context.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.Connect(t.Context(), "", client.WithContext(*k))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if r := h.run("", "status"); r.code != 4 || !strings.Contains(r.err, "limit of 1 connections") {
		t.Errorf("status: %+v", r)
	}
}
