// SPDX-License-Identifier: Apache-2.0

package control

import (
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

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
