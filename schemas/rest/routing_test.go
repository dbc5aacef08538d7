// SPDX-License-Identifier: Apache-2.0

package rest_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"margay.dev/schemas/rest"
)

func TestDecodingUsesTheContextOfTheSubject(t *testing.T) {
	responses := map[string]string{
		"/schemas/ids/1":                           `{"schema": "\"int\""}`,
		"/schemas/ids/1?subject=a-value":           `{"schema": "\"E\"", "references": [{"name": "E", "subject": "e", "version": 1}]}`,
		"/schemas/ids/1/subjects?subject=a-value":  `[":.eu:a-value"]`,
		"/subjects/:.eu:e/versions/1?deleted=true": `{"schema": "{\"type\": \"enum\", \"name\": \"E\", \"symbols\": [\"EU\"]}"}`,
	}
	c, _ := open(t, rest.Config{URL: "http://r"}, map[string]http.HandlerFunc{"r": func(w http.ResponseWriter, r *http.Request) {
		if body, found := responses[r.URL.RequestURI()]; found {
			respond(200, body)(w, r)
		} else {
			respond(404, notFound)(w, r)
		}
	}})
	cache := rest.NewCache(1 << 20)
	for subject, want := range map[string]string{"a-value": `"EU"`, "unknown-value": "0", "": "0"} {
		if got, _, err := cache.DecodeFor(t.Context(), c, subject, nil, []byte{0, 0, 0, 0, 1, 0}, nil); string(got) != want || err != nil {
			t.Errorf("subject %q: got %s, %v", subject, got, err)
		}
	}
}

func TestNodesNameAnotherRegistry(t *testing.T) {
	for _, dead := range []http.HandlerFunc{nil, silent} {
		synctest.Test(t, func(t *testing.T) {
			cfg := rest.Config{URL: "https://a:8081", Builtin: true, Nodes: []string{"https://a", "http://plain", "https://b", "https://c"}}
			c, n := open(t, cfg, map[string]http.HandlerFunc{
				"a": dead, "a:8081": dead,
				"plain": respond(200, `{"url": "https://wrong"}`), "wrong": respond(200, `["wrong"]`),
				"b": respond(200, `{"url": "http://127.0.0.1:8081"}`), "127.0.0.1:8081": respond(200, `["wrong"]`),
				"c": respond(200, `{"url": "https://c:9000"}`), "c:9000": respond(200, `["right"]`),
			})
			for range 2 {
				if got, err := c.As("t/n", "key").Subjects(t.Context(), false); !slices.Equal(got, []string{"right"}) {
					t.Errorf("got %v, %v", got, err)
				}
			}
			if sent := strings.Join(n.seen, ","); strings.Count(sent, "c /v1/schema-registry t/n:") != 1 || strings.Contains(sent, "registry t/n:key") {
				t.Errorf("sent %s", sent)
			}
		})
	}
}
