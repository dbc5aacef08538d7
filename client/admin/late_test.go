// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"margay.dev/wire/code"
)

func TestLateDeletionSparesALogThatWasCreatedAgain(t *testing.T) {
	p := &plane{streams: map[string]Stream{}}
	store := func(version uint64) { // the catalog never uses a version twice
		p.mu.Lock()
		defer p.mu.Unlock()
		p.streams["s"] = Stream{Name: "s", Version: version}
	}
	copies := make(chan *http.Request, 2)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			store(2) // a concurrent update must not fail the deletion
			copies <- r.Clone(r.Context())
		}
		p.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	c, err := New(Config{HTTP: proxy.URL, Token: "t", Tenant: "acme", Namespace: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	store(1)
	if err := c.DeleteStream(within(t), "s", 0); err != nil {
		t.Fatal(err)
	}
	store(4)
	for len(copies) > 0 {
		p.ServeHTTP(httptest.NewRecorder(), <-copies)
	}
	if _, err := c.Stream(within(t), "s"); err != nil {
		t.Errorf("the new stream: %v", err)
	}
}

func TestRefusalAfterALostCreationLeavesItInDoubt(t *testing.T) {
	var lost atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if !lost.Swap(true) {
			panic(http.ErrAbortHandler) // the proxy may still deliver the request
		}
		problem(w, code.PermissionDenied)
	}))
	defer proxy.Close()
	c, err := New(Config{HTTP: proxy.URL, Token: "t", Tenant: "acme", Namespace: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, want := range []code.Class{code.ClassUnknown, code.ClassFatal} {
		_, err := c.EnsureStream(within(t), StreamSpec{Name: "s"})
		if !errors.Is(err, code.PermissionDenied) || code.From(err).Class != want {
			t.Errorf("got %v, want class %v", err, want)
		}
	}
}
