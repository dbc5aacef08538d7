// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/wire/await"
	"margay.dev/wire/code"
)

const peerALPN = "test-peer/1"

// mutual starts an echo server that asks for client certificates. The channel receives the
// client's certificate once per lane.
func mutual(t *testing.T, tr transport, auth tls.ClientAuthType) (*broker, *tls.Config, <-chan *x509.Certificate) {
	server, client := identity(t)
	own, trust := identity(t)
	server.ClientAuth, server.ClientCAs, client.Certificates = auth, trust.RootCAs, own.Certificates
	seen := make(chan *x509.Certificate, 8)
	b := &broker{tb: t, transport: tr, Client: client, Listener: tr.bind(t, server, Config{ALPN: peerALPN})}
	b.run(func(c Conn, l *Lane) {
		seen <- PeerCertificate(c)
		echo(c, l)
	})
	return b, server, seen
}

func TestMutualTLS(t *testing.T) {
	both(t, func(t *testing.T, tr transport) {
		b, server, seen := mutual(t, tr, tls.RequireAndVerifyClientCert)
		is := func(got *x509.Certificate, want *tls.Config) bool {
			return got != nil && bytes.Equal(got.Raw, want.Certificates[0].Certificate[0])
		}
		c := b.connect(Config{ALPN: peerALPN})
		if !is(PeerCertificate(c), server) {
			t.Error("the client does not see the server's certificate")
		}
		for range 3 {
			if _, _, err := ask(open(t, c), 1, nil); err != nil {
				t.Fatal(err)
			}
			if !is(<-seen, b.Client) {
				t.Error("the server does not see the client's certificate")
			}
		}

		foreign, _ := identity(t)
		for name, certs := range map[string][]tls.Certificate{"none": nil, "foreign": foreign.Certificates} {
			b.Client.Certificates = certs
			c, err := b.dial(t.Context(), Config{ALPN: peerALPN})
			if err == nil { // a TLS 1.3 client finishes its handshake before the server checks it
				<-c.Done()
				err = c.Err()
				_ = c.Close(0, "")
			}
			wantCode(t, name, err, code.Unauthenticated)
		}
	})
}

func TestFailedHandshakesAreCountedAndLoggedOnce(t *testing.T) {
	both(t, func(t *testing.T, tr transport) {
		server, client := identity(t)
		foreign, distrustful := identity(t)
		server.ClientAuth, server.ClientCAs, client.Certificates = tls.RequireAndVerifyClientCert, client.RootCAs, foreign.Certificates
		lines := make(lineWriter, 8)
		cfg := Config{ALPN: peerALPN, Stats: &Stats{}, Logger: slog.New(slog.NewTextHandler(lines, nil))}
		b := &broker{tb: t, transport: tr, Listener: tr.bind(t, server, cfg)}
		b.run(echo)
		for _, b.Client = range []*tls.Config{client, distrustful} {
			if c, err := b.dial(t.Context(), Config{ALPN: peerALPN}); err == nil {
				<-c.Done()
				_ = c.Close(0, "")
			}
		}
		for deadline := time.Now().Add(time.Minute); cfg.Stats.FailedHandshakes.Load() < 2 || len(lines) == 0; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("%d failures were counted and %d logged", cfg.Stats.FailedHandshakes.Load(), len(lines))
			}
		}
		if line := <-lines; !strings.Contains(line, "certificate") || len(lines) > 0 {
			t.Errorf("logged %q and %d more lines", line, len(lines))
		}
	})
}

// Load balancers probe a port in this way, and a client abandons the dial for a lane that it has closed.
func TestHangUpIsNoFailedHandshake(t *testing.T) {
	server, client := identity(t)
	server.ClientAuth, client.ServerName, client.NextProtos = tls.RequireAndVerifyClientCert, "localhost", []string{peerALPN}
	for name, begin := range map[string]func(net.Conn){
		"at once":         func(net.Conn) {},
		"within a record": func(c net.Conn) { _, _ = c.Write([]byte{22, 3, 1, 1, 0, 1}) },
		"after its hello": func(c net.Conn) { _ = tls.Client(writeOnly{c}, client).Handshake() },
	} {
		lines := make(lineWriter, 8)
		cfg := Config{ALPN: peerALPN, Stats: &Stats{}, Logger: slog.New(slog.NewTextHandler(lines, nil))}
		l := ListenTLS(tcp(t), server, cfg)
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		begin(c)
		_ = c.(*net.TCPConn).CloseWrite()
		_, _ = io.Copy(io.Discard, c) // the listener closes the socket after it has judged the handshake
		_, _ = c.Close(), l.Close()
		if n := cfg.Stats.FailedHandshakes.Load(); n > 0 || len(lines) > 0 {
			t.Errorf("%s: %d failures were counted and %d logged", name, n, len(lines))
		}
	}
}

// writeOnly is a connection whose reads fail.
type writeOnly struct{ net.Conn }

func (writeOnly) Read([]byte) (int, error) { return 0, io.EOF }

// lineWriter receives the log lines about handshakes.
type lineWriter chan string

func (w lineWriter) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("handshake")) {
		w <- string(p)
	}
	return len(p), nil
}

func TestUnverifiedCertificateIsNotReported(t *testing.T) {
	both(t, func(t *testing.T, tr transport) {
		b, _, seen := mutual(t, tr, tls.RequireAnyClientCert)
		if _, _, err := ask(open(t, b.connect(Config{ALPN: peerALPN})), 1, nil); err != nil {
			t.Fatal(err)
		}
		if <-seen != nil {
			t.Error("got a certificate that was not verified")
		}
	})
}

func TestLaneNeedsTheCertificateOfItsSession(t *testing.T) {
	b, _, _ := mutual(t, overTLS, tls.VerifyClientCertIfGiven)
	cert := &b.Client.Certificates[0]
	b.Client.SessionTicketsDisabled = true
	b.Client.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert, nil }
	c := b.connect(Config{ALPN: peerALPN})
	cert = new(tls.Certificate)
	_, err := c.OpenLane(t.Context())
	wantCode(t, "lane without a certificate", err, code.Unauthenticated)
}

func TestCloseWhileConnectionsArrive(t *testing.T) {
	server, _ := identity(t)
	for range 100 {
		l := ListenTLS(tcp(t), server, Config{}).(*tlsListener)
		near, far := net.Pipe()
		var closing sync.WaitGroup
		l.wg.Go(func() { l.greet(near) })
		closing.Go(func() { _ = l.Close() })
		closing.Wait()
		_ = far.Close()
		// crypto/tls closes a cancelled handshake's socket in a goroutine of its own.
		await.True(t, "the socket to be released", func() bool {
			l.mu.Lock()
			defer l.mu.Unlock()
			return l.sockets == 0
		})
	}
}
