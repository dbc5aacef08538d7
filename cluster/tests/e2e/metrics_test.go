// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"net/http"
	"testing"

	"margay.dev/cluster/process"
)

func TestMetricsAcceptBearerSchemeInAnyCase(t *testing.T) {
	t.Parallel()
	p := process.Start(t, process.Config{})
	token, err := p.Control().Token(within(t))
	if err != nil {
		t.Fatal(err)
	}
	for scheme, want := range map[string]int{"bearer": http.StatusOK, "BEARER": http.StatusOK, "Basic": http.StatusUnauthorized} {
		req, err := http.NewRequestWithContext(within(t), http.MethodGet, p.HTTP()+"/metrics", http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", scheme+" "+token.Token)
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("%s: status %d, want %d", scheme, res.StatusCode, want)
		}
	}
}
