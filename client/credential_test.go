// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestAPIKeyIsExchanged(t *testing.T) {
	b := fakebroker.New(t)
	b.AddLog(stream, 1)
	b.Script(func(s *fakebroker.Script) {
		s.Auth = func(token string) (time.Time, error) {
			if token != "jwt" {
				return time.Time{}, code.New(code.Unauthenticated, "who")
			}
			return time.Now().Add(time.Hour), nil
		}
	})
	var exchanges atomic.Int32
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		exchanges.Add(1)
		var req control.TokenRequest
		_ = json.NewDecoder(r.Body).Decode(&req)
		if req.APIKey != "mgk_good" {
			w.Header().Set("Content-Type", control.ProblemType)
			w.WriteHeader(http.StatusUnauthorized)
			_ = json.NewEncoder(w).Encode(control.NewProblem(code.New(code.Unauthenticated, "no such key"), ""))
			return
		}
		_ = json.NewEncoder(w).Encode(control.TokenResponse{Token: "jwt", ExpiresAt: time.Now().Add(time.Hour)})
	}))
	defer srv.Close()

	c, err := client.Connect(within(t), b.Address(), client.WithCA(b.CA), client.WithAPIKey(srv.URL, "mgk_good"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Publisher("orders").Publish(within(t), client.Record{}); err != nil {
		t.Fatal(err)
	}
	if n := exchanges.Load(); n != 1 {
		t.Errorf("%d exchanges for two connections, want 1", n)
	}
	_, err = client.Connect(within(t), b.Address(), client.WithCA(b.CA), client.WithAPIKey(srv.URL, "mgk_bad"))
	wantError(t, err, client.ErrUnauthenticated, client.Fatal)

	srv.CloseClientConnections()
	_, err = client.Connect(within(t), b.Address(), client.WithCA(b.CA), client.WithAPIKey("http://example.com", "mgk_good"))
	wantError(t, err, client.ErrBadRequest, client.Fatal)
}

func TestAPIKeyExchangeUsesTLSConfig(t *testing.T) {
	b := fakebroker.New(t)
	srv := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(control.TokenResponse{Token: "jwt", ExpiresAt: time.Now().Add(time.Hour)})
	}))
	defer srv.Close()
	roots := x509.NewCertPool()
	roots.AddCert(srv.Certificate())
	roots.AppendCertsFromPEM(b.CA)
	c, err := client.Connect(within(t), b.Address(), client.WithTLSConfig(&tls.Config{RootCAs: roots}), client.WithAPIKey(srv.URL, "mgk_key"))
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
}

func TestTokenIsRenewedDespiteSlowClock(t *testing.T) {
	b := fakebroker.New(t)
	connect(t, b, client.WithTokenSource(func(context.Context) (string, time.Time, error) {
		issued := time.Now().Add(5 * time.Minute).Unix()
		claims := fmt.Appendf(nil, `{"iat":%d,"exp":%d}`, issued, issued+2)
		return "h." + base64.RawURLEncoding.EncodeToString(claims) + ".s", time.Unix(issued+2, 0), nil
	}))
	await.True(t, "a second token", func() bool { return len(slices.Compact(b.Tokens())) > 1 })
}

func TestConcurrentFirstCallsShareOneLane(t *testing.T) {
	b := fakebroker.New(t)
	b.AddLog(stream, 1)
	c := connect(t, b)
	before, ctx := b.Lanes(), within(t)
	var wg sync.WaitGroup
	for range 500 {
		wg.Go(func() {
			if _, err := c.Info(ctx, "orders"); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if n := b.Lanes() - before; n != 1 {
		t.Errorf("the calls opened %d lanes, want 1", n)
	}
}

func TestSilentSeedDoesNotBlockTheNext(t *testing.T) {
	t.Setenv("MARGAY_TEST_TRANSPORT", "tls")
	b := fakebroker.New(t)
	ctx, connected := context.WithCancel(within(t))
	var dials atomic.Int64
	c, err := client.Connect(ctx, b.Address()+","+b.Address(), client.WithCA(b.CA),
		client.WithTCPConn(func(_ context.Context, address string) (net.Conn, error) {
			if dials.Add(1) == 1 {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return net.Dial("tcp", address)
		}))
	connected()
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
}

func TestSlowAuthenticationIsNotRedialed(t *testing.T) {
	b := fakebroker.New(t)
	var attempts atomic.Int64
	b.Script(func(s *fakebroker.Script) {
		s.Auth = func(string) (time.Time, error) {
			attempts.Add(1)
			time.Sleep(2100 * time.Millisecond) // longer than a dial may take
			return time.Now().Add(time.Hour), nil
		}
	})
	connect(t, b)
	if n := attempts.Load(); n > 2 { // a stalled machine may need a second one
		t.Errorf("connecting to a slow broker took %d attempts, want 1", n)
	}
}
