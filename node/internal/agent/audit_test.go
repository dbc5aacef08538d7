// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"margay.dev/wire/control"
)

// namedPlanes is a transport to instances whose host names say whether they are up.
type namedPlanes struct{ stored atomic.Int32 }

func (p *namedPlanes) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	switch r.URL.Host {
	case "down":
		return nil, errors.New("connection refused")
	default:
		p.stored.Add(int32(strings.Count(string(must(io.ReadAll(r.Body))), `"key"`)))
		_, _ = w.WriteString("{}")
	}
	return w.Result(), nil
}

func TestAuditEntriesReachOneInstanceThatIsUp(t *testing.T) {
	l := newLab(t, "")
	for urls, want := range map[string]int32{
		"https://down":                    0,
		"https://down,https://current":    1,
		"https://current,https://another": 1,
	} {
		a, plane := must(Start(t.Context(), l.config("b"+strings.NewReplacer("https://", "", ",", "").Replace(urls)))), &namedPlanes{}
		a.http.CloseIdleConnections()
		a.http = &http.Client{Transport: plane}
		must(0, a.SetInstances([]string{urls}))
		err := a.RecordAudit(t.Context(), []control.AuditEntry{{Key: "k"}})
		if got := plane.stored.Load(); got != want || (err == nil) != (want == 1) {
			t.Errorf("%s: stored %d entries, want %d: %v", urls, got, want, err)
		}
	}
}
