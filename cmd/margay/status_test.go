// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"margay.dev/wire/control"
)

func TestStatusNamesAddressesThatClientsCannotUse(t *testing.T) {
	h := newHome(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	h.env = append(h.env, "MARGAY_TIMEOUT=1m", "MARGAY_CONTEXT="+h.path("admin.yaml"))
	h.ok("cert", "cp1", "b1", "b2", "b3")
	// The control plane rewrites its file whenever a broker registers, so the commands use a copy.
	plane := h.start("controlplane", "--certs", "certs", "--listen", "127.0.0.1:0", "--data", "catalog", "--write-context", "written.yaml")
	plane.await(plane.out, "is ready")
	k, err := control.LoadContext(h.path("written.yaml"))
	must(err)
	must(control.SaveContext(h.path("admin.yaml"), k))
	broker := func(name string, args ...string) {
		b := h.start(append([]string{
			"broker", "--name", name, "--certs", "certs", "--controlplane", k.HTTP, "--data", name, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0",
		}, args...)...)
		b.await(b.err, "msg=ready")
	}
	await := func(code int, want string) {
		t.Helper()
		for end := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
			r := h.run("", "status")
			if r.code == code && strings.Contains(r.out, want) {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("status never had exit code %d and %q: %+v", code, want, r)
			}
		}
	}
	broker("b1")
	address := objects[control.NodeDocument](t, h.ok("node", "list", "-o", "json"))[0].Address
	k.Addresses = []string{"margay+tls://" + address}
	must(control.SaveContext(h.path("admin.yaml"), k))
	await(0, "healthy")

	// A stand-in for a second instance, whose certificate is from the cluster's CA but has expired.
	ca, err := tls.LoadX509KeyPair(h.path("certs/ca.crt"), h.path("certs/ca.key"))
	must(err)
	old, err := tls.LoadX509KeyPair(h.path("certs/cp1.crt"), h.path("certs/cp1.key"))
	must(err)
	old.Leaf.NotAfter = time.Now().Add(-time.Second)
	old.Certificate[0], err = x509.CreateCertificate(rand.Reader, old.Leaf, ca.Leaf, old.Leaf.PublicKey, ca.PrivateKey)
	must(err)
	other := httptest.NewUnstartedServer(http.NotFoundHandler())
	other.TLS = &tls.Config{Certificates: []tls.Certificate{old}}
	other.StartTLS()
	defer other.Close()
	both := *k
	both.HTTP += "," + other.URL
	must(control.SaveContext(h.path("admin.yaml"), &both))
	await(4, other.Listener.Addr().String()+": x509: certificate has expired")
	must(control.SaveContext(h.path("admin.yaml"), k))

	broker("b2", "--advertise", other.Listener.Addr().String())
	await(4, "b2 advertises "+other.Listener.Addr().String()+", where this client cannot connect")
	broker("b3", "--advertise", "localhost"+address[strings.LastIndex(address, ":"):])
	await(4, "which leads to b1")
}
