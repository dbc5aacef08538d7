// SPDX-License-Identifier: Apache-2.0

package session_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// clientHello returns the first TLS record that connect sends.
func clientHello(t *testing.T, connect func(dial func() net.Conn)) []byte {
	t.Helper()
	ours, theirs := net.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		connect(func() net.Conn { return ours })
	}()
	record := make([]byte, 1<<16)
	n, err := theirs.Read(record)
	if err != nil {
		t.Fatal(err)
	}
	_ = theirs.Close()
	<-done
	return record[:n]
}

func TestClientsGenerateOnlyThePostQuantumKey(t *testing.T) {
	// A key share begins with its group and the key's size.
	share := func(group tls.CurveID, size uint16) []byte {
		return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, uint16(group)), size)
	}
	for name, connect := range map[string]func(func() net.Conn){
		"REST": func(dial func() net.Conn) {
			c, err := control.NewClient(control.ClientConfig{
				Address: "https://127.0.0.1:1", Token: "t",
				Dial: func(context.Context, string, string) (net.Conn, error) { return dial(), nil },
			})
			if err == nil {
				_, _ = c.Status(t.Context())
			}
		},
		"session": func(dial func() net.Conn) {
			netDial := func(context.Context, string) (net.Conn, error) { return dial(), nil }
			_, _ = session.DialTLS(t.Context(), netDial, "127.0.0.1:1", &tls.Config{}, session.Config{})
		},
	} {
		hello := clientHello(t, connect)
		if !bytes.Contains(hello, share(tls.X25519MLKEM768, 1216)) {
			t.Errorf("%s: the hello lacks a key for X25519MLKEM768", name)
		}
		if bytes.Contains(hello, append(share(tls.CurveP384, 97), 4)) { // 4 begins an uncompressed point
			t.Errorf("%s: the hello has a key for P-384", name)
		}
	}
}

func TestClientReachesAProxyWithAnyOneCurve(t *testing.T) {
	for _, curve := range []tls.CurveID{tls.X25519, tls.CurveP256, tls.CurveP384, tls.CurveP521, tls.SecP384r1MLKEM1024} {
		proxy := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") }))
		proxy.TLS = &tls.Config{CurvePreferences: []tls.CurveID{curve}}
		proxy.StartTLS()
		defer proxy.Close()
		ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: proxy.Certificate().Raw})
		c, err := control.NewClient(control.ClientConfig{Address: proxy.URL, Token: "t", CA: ca})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Status(t.Context()); err != nil {
			t.Errorf("%v: %v", curve, err)
		}
	}
}
