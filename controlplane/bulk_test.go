// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
)

func TestBodyOfManySmallValuesIsCheapToRefuse(t *testing.T) {
	s := newSite(t)
	tok := s.token(s.key("acme", "admin", "*:*"))
	list := func(field, element string, n int) string {
		return `{"` + field + `":[` + strings.Repeat(element+",", n-1) + element + "]}"
	}
	var members strings.Builder
	for i := range 700_000 {
		fmt.Fprintf(&members, `"%x":0,`, i)
	}
	const apply, megabyte = "/v1/tenants/acme/apply", 1 << 20
	for _, c := range []struct {
		name, path, body string
		status           int
		allocated        uint64
	}{
		{"empty objects", apply, list("tenants", "{}", 2_700_000), http.StatusRequestEntityTooLarge, 128 * megabyte},
		{"numbers", apply, list("tenants", "0", 4_000_000), http.StatusRequestEntityTooLarge, 128 * megabyte},
		{"members", apply, "{" + members.String() + `"x":0}`, http.StatusRequestEntityTooLarge, 128 * megabyte},
		{"the largest body that is decoded", apply, list("tenants", "{}", 100_000), http.StatusRequestEntityTooLarge, 256 * megabyte},
		{"punctuation in a string", apply, `{"tenants":"\"` + strings.Repeat(",:[", 500_000) + `"}`, http.StatusUnprocessableEntity, 256 * megabyte},
		{"role", "/v1/tenants/acme/roles", list("grants", "{}", 21_000), http.StatusUnprocessableEntity, 64 * megabyte},
		{"login", "/v1/token", list("api_key", "{}", 21_000), http.StatusUnprocessableEntity, 64 * megabyte},
	} {
		req, res := httptest.NewRequestWithContext(t.Context(), http.MethodPost, c.path, strings.NewReader(c.body)), httptest.NewRecorder()
		req.Header.Set("Authorization", "Bearer "+tok)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		s.server.Load().Handler().ServeHTTP(res, req)
		runtime.ReadMemStats(&after)
		allocated := after.TotalAlloc - before.TotalAlloc
		if t.Logf("%s: %d MiB", c.name, allocated/megabyte); res.Code != c.status || allocated > c.allocated {
			t.Errorf("%s: status %d, want %d, and at most %d MiB: %.200s", c.name, res.Code, c.status, c.allocated/megabyte, res.Body)
		}
	}
}
