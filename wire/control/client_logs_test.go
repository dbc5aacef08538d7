// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/wire/code"
)

// The log is missing, and then another caller creates it. The second conflict has another cause.
func TestSetNamesTheVersionThatItReplaces(t *testing.T) {
	want := []string{`|*`, `"7"|`}
	var puts atomic.Int32
	p := newPlane(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPut:
			got := r.Header.Get("If-Match") + "|" + r.Header.Get("If-None-Match")
			if n := int(puts.Add(1)); n > len(want) || got != want[n-1] {
				t.Errorf("PUT %d has the conditions %s", n, got)
			}
			problem(w, code.New(code.Conflict, "changed"))
		case puts.Load() == 0:
			problem(w, code.New(code.NotFound, "missing"))
		default:
			_, _ = fmt.Fprint(w, `{"version":7}`)
		}
	})
	c := newClient(t, ClientConfig{Address: p.URL, Token: "t1"})
	_, err := c.Logs(PresetQueue).Set(t.Context(), "t", "n", LogSpec{Name: "q"})
	if !errors.Is(err, code.Conflict) || puts.Load() != 2 {
		t.Errorf("got %v after %d PUTs, want a conflict after 2", err, puts.Load())
	}
}

func TestChangeWithoutAVersionNamesTheCurrentOne(t *testing.T) {
	var changes atomic.Int32
	p := newPlane(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			changes.Add(1)
			if got := r.Header.Get("If-Match"); got != `"7"` {
				t.Errorf("%s has the condition %q", r.Method, got)
			}
		}
		_, _ = fmt.Fprint(w, `{"version":7}`)
	})
	logs := newClient(t, ClientConfig{Address: p.URL, Token: "t1"}).Logs(PresetQueue)
	_, err := logs.Update(t.Context(), "t", "n", "q", 0, LogPatch{})
	if err = errors.Join(err, logs.Delete(t.Context(), "t", "n", "q", 0)); err != nil || changes.Load() != 2 {
		t.Errorf("got %v after %d changes", err, changes.Load())
	}
}

func TestChangeHasAKeyAndTheServersDate(t *testing.T) {
	keys := make(chan string, 4)
	p := newPlane(t, func(w http.ResponseWriter, r *http.Request) {
		now := time.Now().Add(time.Hour)
		if err := CheckAge(r.Header, now); err != nil {
			keys <- "expired"
			w.Header().Set(TimeHeader, fmt.Sprint(now.UnixMilli()))
			w.WriteHeader(http.StatusRequestTimeout)
			return
		}
		keys <- r.Header.Get("Idempotency-Key")
	})
	c := newClient(t, ClientConfig{Address: p.URL, Token: "t1"})
	for _, ctx := range []context.Context{WithIdempotencyKey(t.Context(), "mine"), t.Context()} {
		if err := c.DeleteCursor(ctx, "t", "n", "s", "d"); err != nil {
			t.Fatal(err)
		}
	}
	if len(keys) != 3 {
		t.Fatalf("%d requests were sent, want 3", len(keys))
	}
	if first, given, random := <-keys, <-keys, <-keys; first != "expired" || given != "mine" || len(random) < 16 {
		t.Errorf("the requests were %q, %q and %q", first, given, random)
	}
}

func TestCommandWithALostResponseIsNotRepeated(t *testing.T) {
	var deletes atomic.Int32
	p := newPlane(t, func(_ http.ResponseWriter, _ *http.Request) {
		if deletes.Add(1) == 2 { // the first leaves an idle connection
			panic(http.ErrAbortHandler)
		}
	})
	c := newClient(t, ClientConfig{Address: p.URL, Token: "t1"})
	first, second := c.DeleteCursor(t.Context(), "t", "n", "s", "d"), c.DeleteCursor(t.Context(), "t", "n", "s", "d")
	if first != nil || !errors.Is(second, code.OutcomeUnknown) || deletes.Load() != 2 {
		t.Errorf("got %v and %v after %d requests", first, second, deletes.Load())
	}
}
