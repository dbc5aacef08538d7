// SPDX-License-Identifier: Apache-2.0

package rest_test

import (
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/schemas"
	"margay.dev/schemas/rest"
	"margay.dev/wire/code"
)

// network serves each host with a handler, in the caller's goroutine. Other hosts refuse the connection.
type network struct {
	hosts map[string]http.HandlerFunc
	mu    sync.Mutex // guards seen during requests
	seen  []string   // "HOST PATH USER:PASSWORD"
}

func (n *network) RoundTrip(r *http.Request) (*http.Response, error) {
	handler := n.hosts[r.URL.Host]
	if handler == nil {
		return nil, &net.OpError{Op: "dial", Err: errors.New("refused")}
	}
	user, password, _ := r.BasicAuth()
	n.mu.Lock()
	n.seen = append(n.seen, fmt.Sprintf("%s %s %s:%s", r.URL.Host, r.URL.EscapedPath(), user, password))
	n.mu.Unlock()
	w := httptest.NewRecorder()
	handler(w, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

func open(t *testing.T, cfg rest.Config, hosts map[string]http.HandlerFunc) (*rest.Client, *network) {
	t.Helper()
	n := &network{hosts: hosts}
	cfg.Transport = n
	c, err := rest.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return c, n
}

func respond(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func silent(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func asksFor(realm string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password == "" {
			w.Header().Set("WWW-Authenticate", `Basic realm="`+realm+`"`)
			w.WriteHeader(http.StatusUnauthorized)
		}
		fmt.Fprint(w, "[]")
	}
}

func TestOnlyMargaysRegistryGetsMargaysCredential(t *testing.T) {
	hosts := map[string]http.HandlerFunc{
		"margay": asksFor("Margay schema registry"), "other": asksFor("SchemaRegistry"), "wiki": asksFor("margay-team wiki"),
		"moved": func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "https://other", http.StatusFound) },
	}
	for _, test := range []struct {
		url     string
		builtin bool
		want    string
	}{
		{"https://margay", true, "margay /subjects t/n:key"},
		{"http://margay", true, "margay /subjects t/n:,margay /subjects t/n:key"},
		{"http://other", true, "other /subjects t/n:"},
		{"http://wiki", true, "wiki /subjects t/n:"},
		{"https://moved", true, "moved /subjects t/n:key"},
		{"https://margay", false, "margay /subjects :"},
		{"https://ada:p%2Fw@other/base/", false, "other /base/subjects ada:p/w"},
	} {
		c, n := open(t, rest.Config{URL: test.url, Builtin: test.builtin}, hosts)
		_, _ = c.As("t/n", "key").Subjects(t.Context(), false)
		if got := strings.Join(n.seen, ","); got != test.want {
			t.Errorf("%s: sent %q, want %q", test.url, got, test.want)
		}
	}
}

func TestErrorsHaveNoPassword(t *testing.T) {
	for _, url := range []string{"ada:secret@host", "http://ada:1/secret@host", "http://ada:secret%@host", "http://ada:secret@gone", ""} {
		c, err := rest.New(rest.Config{URL: url, Transport: &network{}})
		if err == nil {
			_, err = c.Subjects(t.Context(), false)
		}
		if err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", url, err)
		}
	}
}

func TestExternalRegistryHasItsOwnCA(t *testing.T) {
	server := httptest.NewUnstartedServer(respond(200, `["a"]`))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	for _, ca := range [][]byte{nil, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})} {
		c, err := rest.New(rest.Config{URL: server.URL, CA: ca, Timeout: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Subjects(t.Context(), false); (err == nil) != (ca != nil) {
			t.Errorf("with a CA of %d bytes: %v", len(ca), err)
		}
		c.Close()
	}
}

func TestCallsPassDeadSilentAndLeaderlessServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		elected := time.Now().Add(2 * time.Second)
		c, n := open(t, rest.Config{URL: "http://dead, http://silent,http://electing"}, map[string]http.HandlerFunc{
			"silent": silent,
			"electing": func(w http.ResponseWriter, _ *http.Request) {
				if time.Now().Before(elected) {
					w.WriteHeader(http.StatusServiceUnavailable)
				}
				fmt.Fprint(w, "[2, 1]")
			},
		})
		if got, err := c.Versions(t.Context(), "a/b c", false); err != nil || !slices.Equal(got, []int{1, 2}) {
			t.Fatalf("got %v, %v", got, err)
		}
		n.seen = nil
		if _, _ = c.Versions(t.Context(), "a/b c", false); !slices.Equal(slices.Compact(n.seen), []string{"electing /subjects/a%2Fb%20c/versions :"}) {
			t.Errorf("the next call went to %q", n.seen)
		}
	})
}

func TestFailuresHaveTheirCodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, test := range []struct {
			handler      http.HandlerFunc
			read, delete code.Code
		}{
			{nil, code.Unavailable, code.Unavailable},
			{silent, code.Unavailable, code.OutcomeUnknown},
			{respond(500, ""), code.Unavailable, code.OutcomeUnknown},
			{respond(404, `{"error_code": 40401}`), code.NotFound, code.NotFound},
			{respond(404, "<html>"), code.Unsupported, code.Unsupported},
			{respond(200, "<html>"), code.Unavailable, code.Unavailable},
			{respond(422, `{"error_code": 42206}`), code.BadRequest, code.BadRequest},
		} {
			c, n := open(t, rest.Config{URL: "http://r"}, map[string]http.HandlerFunc{"r": test.handler})
			_, deleteErr := c.DeleteSubject(t.Context(), "s", false)
			deletions := len(n.seen)
			_, readErr := c.Subjects(t.Context(), false)
			if !errors.Is(readErr, test.read) || !errors.Is(deleteErr, test.delete) || deletions > 1 {
				t.Errorf("got %v, and %v after %d deletions; want %v and %v", readErr, deleteErr, deletions, test.read, test.delete)
			}
		}
	})
}

// numbers serves the schema "int" under the ids below 100. The namespace t/text has "string" instead.
func numbers(w http.ResponseWriter, r *http.Request) {
	schema := `"int"`
	if user, _, _ := r.BasicAuth(); user == "t/text" {
		schema = `"string"`
	}
	if len(strings.TrimPrefix(r.URL.Path, "/schemas/ids/")) > 2 {
		respond(404, `{"error_code": 40403, "message": "Schema not found"}`)(w, r)
		return
	}
	json.NewEncoder(w).Encode(map[string]string{"schema": schema})
}

// decode decodes a zero, which is also the empty string.
func decode(t *testing.T, cache *rest.Cache, c *rest.Client, id byte) string {
	text, _, err := cache.Decode(t.Context(), c, nil, []byte{0, 0, 0, 0, id, 0}, nil)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

func TestCacheIsBoundedAndKeepsNamespacesApart(t *testing.T) {
	c, n := open(t, rest.Config{URL: "https://r", Builtin: true}, map[string]http.HandlerFunc{"r": numbers})
	one, err := schemas.Parse(schemas.Source{Format: schemas.Avro, Text: `"int"`}, nil)
	if err != nil {
		t.Fatal(err)
	}
	cache, ints := rest.NewCache(10*(one.Size()+256)), c.As("t/ints", "key")
	if a, b := decode(t, cache, ints, 1), decode(t, cache, c.As("t/text", "key"), 1); a != "0" || b != `""` {
		t.Errorf("two namespaces decode to %s and %s", a, b)
	}
	for id := range byte(50) {
		decode(t, cache, ints, 1)
		decode(t, cache, ints, id+2)
	}
	if len(n.seen) != 52 {
		t.Errorf("%d requests for 52 schemas", len(n.seen))
	}
	if decode(t, cache, ints, 2); len(n.seen) != 53 {
		t.Error("the cache has kept all schemas")
	}
}

func TestCacheSparesAMissingSchemaAndASilentRegistryForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n := open(t, rest.Config{URL: "http://r"}, map[string]http.HandlerFunc{"r": numbers})
		cache := rest.NewCache(1 << 20)
		decode(t, cache, c, 1)
		for range 3 {
			if got := decode(t, cache, c, 200); got != "schema 200: Schema not found" || len(n.seen) != 2 {
				t.Fatalf("got %q after %d requests", got, len(n.seen))
			}
		}
		time.Sleep(time.Hour)
		n.hosts["r"] = silent
		began := time.Now()
		if got := decode(t, cache, c, 1); got != "0" {
			t.Errorf("a known schema during an outage: %s", got)
		}
		for id := range byte(20) {
			if got := decode(t, cache, c, id+2); !strings.Contains(got, "cannot reach") {
				t.Errorf("an unknown schema during an outage: %s", got)
			}
		}
		if waited := time.Since(began); waited != 5*time.Second {
			t.Errorf("the records waited for %v, want one timeout", waited)
		}
		n.hosts["r"] = numbers
		time.Sleep(11 * time.Second)
		if got := decode(t, cache, c, 2); got != "0" {
			t.Errorf("after the outage: %s", got)
		}
	})
}

func TestRefusedCredentialAffectsOnlyItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n := open(t, rest.Config{URL: "https://r", Builtin: true}, map[string]http.HandlerFunc{"r": func(w http.ResponseWriter, r *http.Request) {
			if _, password, _ := r.BasicAuth(); password != "valid" {
				w.WriteHeader(http.StatusUnauthorized)
			}
			numbers(w, r)
		}})
		cache, revoked := rest.NewCache(1<<20), c.As("t/n", "revoked")
		for id := range byte(5) {
			decode(t, cache, revoked, id)
		}
		if got := decode(t, cache, c.As("t/n", "valid"), 1); got != "0" || len(n.seen) != 2 {
			t.Errorf("got %s after the requests %q", got, n.seen)
		}
	})
}
