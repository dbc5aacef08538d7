// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"margay.dev/controlplane/internal/invite"
	"margay.dev/wire/await"
)

func newSecret(t *testing.T) SecretFile {
	f := SecretFile(filepath.Join(t.TempDir(), "secret"))
	if created, err := f.Ensure(); !created || err != nil {
		t.Fatal(created, err)
	}
	return f
}

func serverAt(t *testing.T, h http.Handler) string {
	s := httptest.NewTLSServer(h)
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func TestGreetingNeedsTheSecretOnBothEndsOfOneConnection(t *testing.T) {
	secret := newSecret(t)
	member := serverAt(t, MemberHandler("b", secret))
	if _, g, err := greet(t.Context(), secret, member, question{}); err != nil || g.State != stateMember {
		t.Fatal(g, err)
	}
	relay := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: member})
	relay.Transport = &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}
	for name, h := range map[string]http.Handler{
		"another secret": MemberHandler("b", newSecret(t)),
		"no secret":      MemberHandler("b", ""),
		"a relay":        relay,
		"an echo": http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(proofHeader, r.Header.Get(proofHeader))
			fmt.Fprintln(w, `{"name":"b","state":"empty"}`)
		}),
	} {
		if _, g, err := greet(t.Context(), secret, serverAt(t, h), question{}); err == nil || !strings.Contains(err.Error(), "secret") {
			t.Errorf("a server with %s: %+v, %v", name, g, err)
		}
	}
}

func TestNodeThatHasMetAMemberIsNoLongerEmpty(t *testing.T) {
	secret := newSecret(t)
	var state atomic.Value
	state.Store(stateMember)
	var asked atomic.Int64
	mux := http.NewServeMux()
	mux.Handle(Path, greeter(secret, func() greeting {
		asked.Add(1)
		return greeting{Name: "b", State: state.Load().(State), Names: []string{"a", "b"}}
	}))
	mux.HandleFunc(invite.Path, func(w http.ResponseWriter, r *http.Request) {
		if !secret.Proves(r) {
			t.Error("the request to join has no proof")
		}
		state.Store(stateEmpty) // it has admitted the node, and lost its volume
		asked.Store(0)
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &Search{
		Name: "a", Peers: []Peer{{Name: "a"}, {"b", serverAt(t, mux)}}, Secret: secret, Logger: slog.New(slog.DiscardHandler),
		Request: invite.Request{Address: listener.Addr().String()},
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		_, err := s.Run(ctx, listener)
		ended <- err
	}()
	await.True(t, "two more rounds", func() bool { return len(ended) > 0 || (state.Load() == stateEmpty && asked.Load() >= 2) })
	if _, g, err := greet(ctx, secret, listener.Addr().String(), question{}); err != nil || g.State != stateJoining {
		t.Errorf("the node says %+v: %v", g, err)
	}
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the search ended with %v", err)
	}
}

func TestNodesOnOneVolumeCreateOneSecret(t *testing.T) {
	f := SecretFile(filepath.Join(t.TempDir(), "secret"))
	var creators atomic.Int64
	var nodes sync.WaitGroup
	for range 8 {
		nodes.Go(func() {
			created, err := f.Ensure()
			if err != nil {
				t.Error(err)
			} else if created {
				creators.Add(1)
			}
		})
	}
	nodes.Wait()
	files, _ := os.ReadDir(filepath.Dir(string(f)))
	if info, err := os.Stat(string(f)); err != nil || creators.Load() != 1 || len(files) != 1 || info.Mode().Perm() != 0o600 {
		t.Errorf("%d creators left %v: %v", creators.Load(), files, err)
	}
}

func TestSecretFileVariants(t *testing.T) {
	secret := strings.Repeat("0f", 16)
	for text, usable := range map[string]bool{
		secret: true, secret + "\r\n": true, "\ufeff " + secret + "\n\n": true,
		"": false, secret[1:] + "\n": false, strings.Repeat(secret, 200): false, "\xff\xfe" + strings.Repeat("0\x00f\x00", 16): false,
	} {
		f := filepath.Join(t.TempDir(), "secret")
		if err := os.WriteFile(f, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := SecretFile(f).read(); (err == nil) != usable || (usable && string(got) != secret) {
			t.Errorf("%.40q is read as %q: %v", text, got, err)
		}
	}
}
