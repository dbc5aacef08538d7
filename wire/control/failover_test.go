// SPDX-License-Identifier: Apache-2.0

package control

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/wire/code"
)

func TestClientFailsOver(t *testing.T) {
	frozen, err := net.Listen("tcp", "127.0.0.1:0") // connects, but never responds
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close()
	noDatabase := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/livez" {
			problem(w, code.New(code.Unavailable, "no database"))
		}
	}))
	defer noDatabase.Close()
	var deletes atomic.Int32
	healthy := newPlane(t, func(http.ResponseWriter, *http.Request) { deletes.Add(1) })
	dead := httptest.NewServer(nil)
	dead.Close()
	stuck := newClient(t, ClientConfig{Address: noDatabase.URL + ",http://" + frozen.Addr().String(), Token: "t1", Timeout: 2 * time.Second})
	if err := stuck.DeleteStream(t.Context(), "t", "n", "s", 0); !tryAnother(err) {
		t.Errorf("no instance could apply the change, but got %v", err)
	}
	for _, first := range []string{dead.URL, "http://" + frozen.Addr().String(), noDatabase.URL} {
		for _, cfg := range []ClientConfig{{Token: healthy.good.Load().(string)}, {APIKey: "key"}} {
			cfg.Address, cfg.Timeout = first+", "+healthy.URL, time.Minute
			if err := newClient(t, cfg).DeleteStream(t.Context(), "t", "n", "s", 0); err != nil || deletes.Swap(0) != 1 {
				t.Errorf("%+v: %v", cfg, err)
			}
		}
	}
}

func TestChangeWithUnknownOutcomeIsNotRepeated(t *testing.T) {
	var deletes atomic.Int32
	p := newPlane(t, func(http.ResponseWriter, *http.Request) {
		deletes.Add(1)
		panic(http.ErrAbortHandler)
	})
	err := newClient(t, ClientConfig{Address: p.URL + "," + p.URL, Token: "t1"}).DeleteStream(t.Context(), "t", "n", "s", 0)
	if !errors.Is(err, code.OutcomeUnknown) || deletes.Load() != 1 {
		t.Errorf("%d attempts: %v", deletes.Load(), err)
	}
}
