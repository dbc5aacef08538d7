// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/wait"
)

// trickle is a transport whose responses have this body, of which 8 KiB arrive each second.
type trickle struct{ body io.Reader }

func (t trickle) RoundTrip(r *http.Request) (*http.Response, error) {
	body, w := io.Pipe()
	go func() {
		var err error
		for err == nil && wait.Sleep(r.Context(), time.Second) {
			_, err = io.CopyN(w, t.body, 8<<10)
		}
		w.CloseWithError(r.Context().Err())
	}()
	return &http.Response{StatusCode: http.StatusOK, Body: body}, nil
}

func TestLargeCatalogArrivesOverASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		body := strings.NewReader(strings.Repeat(" ", 1<<20) + "{}")
		a := &Agent{http: &http.Client{Transport: trickle{body}}}
		if err := a.call(t.Context(), &instance{url: "https://127.0.0.1"}, brokerapi.ChangesPath, brokerapi.Head{}, nil, nil); err != nil {
			t.Error(err)
		}
	})
}
