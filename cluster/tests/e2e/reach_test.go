// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/process"
	"margay.dev/controlplane/identity"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
)

func writtenContext(t *testing.T, p *process.Process) *control.Context {
	t.Helper()
	cc, err := control.LoadContext(p.ContextFile())
	if err != nil {
		t.Fatal(err)
	}
	return cc
}

// presented connects over loopback, verifies the node as name, and returns its certificate.
func presented(t *testing.T, p *process.Process, name string) (cert *x509.Certificate) {
	t.Helper()
	cfg := &tls.Config{ServerName: name, RootCAs: x509.NewCertPool(), VerifyConnection: func(s tls.ConnectionState) error {
		cert = s.PeerCertificates[0]
		return nil
	}}
	cfg.RootCAs.AppendCertsFromPEM([]byte(p.Context().CA))
	conn, err := sessiontest.Dial(within(t), p.Address(), cfg, session.Config{})
	if err != nil {
		t.Fatalf("verify the node as %s: %v", name, err)
	}
	conn.Close(0, "")
	return cert
}

func TestServeOnWildcardAddresses(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"0.0.0.0:0", ":0"} {
		p := process.Start(t, process.Config{Args: []string{"--listen", address, "--http", address}})
		create(t, p, control.StreamSpec{Name: "s"})
		c, err := client.Connect(within(t), "", client.WithContext(*writtenContext(t, p)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		publish(t, c.Publisher("s"), "", "reached")
	}
}

func TestServeAdvertisesOtherNames(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{Args: []string{"--advertise", "margay.test:9000", "--set", "tls.names=alias.test,192.0.2.7"}})
	if got := writtenContext(t, p).Addresses[0]; got != "margay.test:9000" {
		t.Errorf("the context has the address %s", got)
	}
	for _, name := range []string{"margay.test", "alias.test", "192.0.2.7"} {
		presented(t, p, name)
	}
}

func TestServePresentsAndReloadsOwnCertificate(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, err := identity.CreateCA(dir, "company")
	if err := errors.Join(err, identity.IssueNode(dir, "own", "margay.test"), identity.IssueNode(dir, "next", "margay.test")); err != nil {
		t.Fatal(err)
	}
	file := func(name string) string { return filepath.Join(dir, name) }
	env := []string{"MARGAY_TLS_CERT=" + file("own.crt"), "MARGAY_TLS_KEY=" + file("own.key"), "MARGAY_TLS_CA=" + file("ca.crt")}
	before := treeSum(t, dir)
	p := process.Start(t, process.Config{Env: env})
	subject := func() string { return presented(t, p, "margay.test").Subject.CommonName }
	if subject() != "own" || treeSum(t, dir) != before {
		t.Fatal("the supplied certificate is not presented, or its files were changed")
	}
	os.Rename(file("next.crt"), file("own.crt"))
	p.Hangup()
	await.True(t, "the mismatched key to be reported", func() bool { return strings.Contains(p.Log(), "does not match") })
	if subject() != "own" {
		t.Error("a failed reload replaced the certificate")
	}
	os.Rename(file("next.key"), file("own.key"))
	p.Hangup()
	await.True(t, "the new certificate", func() bool { return subject() == "next" })
	wantRefusal(t, process.New(t, process.Config{Data: t.TempDir(), Env: env, Args: []string{"--advertise", "other.test"}}), "other.test")
}
