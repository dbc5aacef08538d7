// SPDX-License-Identifier: Apache-2.0

package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"margay.dev/schemas/rest"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// stringRegistry has the Avro schema "string" under id 1, and notes each login. In the context of the subject
// Other-key, that id is "long".
type stringRegistry struct{ logins []string }

func (s *stringRegistry) RoundTrip(r *http.Request) (*http.Response, error) {
	user, password, _ := r.BasicAuth()
	s.logins = append(s.logins, user+":"+password)
	w := httptest.NewRecorder()
	if r.URL.RequestURI() == "/schemas/ids/1?subject=Other-key" {
		fmt.Fprint(w, `{"schema": "\"long\""}`)
		return w.Result(), nil
	}
	if r.URL.Path != "/schemas/ids/1" {
		w.WriteHeader(http.StatusNotFound)
	}
	fmt.Fprint(w, `{"schema": "\"string\"", "error_code": 40403, "message": "not found"}`)
	return w.Result(), nil
}

// withRegistry returns a function that sends a request to a console. A token's text is its only grant.
func withRegistry(t *testing.T, cfg rest.Config, tenant string) (func(grant, route, body string) (int, string), *stringRegistry) {
	t.Helper()
	registry := &stringRegistry{}
	cfg.Transport = registry
	client, err := rest.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	handler := New(endpoint(func(_ http.ResponseWriter, r *http.Request) (any, error) {
		grant, _ := control.BearerToken(r.Header.Get("Authorization"))
		if grant == "forged" {
			return nil, code.New(code.Unauthenticated, "forged")
		}
		return control.Caller{Grants: []string{grant}}, nil
	}), Registry{client, tenant})
	return func(grant, route, body string) (int, string) {
		method, path, _ := strings.Cut(route, " ")
		r, w := httptest.NewRequest(method, "/console/schemas/"+path, strings.NewReader(body)), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+grant)
		handler.ServeHTTP(w, r)
		return w.Code, w.Body.String()
	}, registry
}

func decodeRequest(data ...string) string {
	var items []encodedItem
	for _, d := range data {
		items = append(items, encodedItem{Data: []byte(d)})
	}
	body, _ := json.Marshal(items)
	return string(body)
}

const hello = "\x00\x00\x00\x00\x01\x0ahello"

func TestSchemasNeedAGrantInTheNamespaceEvenIfCached(t *testing.T) {
	send, registry := withRegistry(t, rest.Config{URL: "https://r", Builtin: true}, "")
	for _, test := range []struct {
		grant  string
		status int
	}{
		{"subscribe:acme/prod/orders:a/+", 200},
		{"*:*", 200},
		{"read:acme/*/c", 200},
		{"", 401},
		{"forged", 401},
		{"*:other/prod/*", 403},
		{"*:acme/test/*", 403},
		{"metrics:*", 403},
	} {
		status, body := send(test.grant, "POST acme/prod/decode", decodeRequest(hello))
		if status != test.status || strings.Contains(body, "hello") != (status == 200) {
			t.Errorf("%q: got %d %s, want %d", test.grant, status, body, test.status)
		}
	}
	if want := []string{"acme/prod:subscribe:acme/prod/orders:a/+"}; !slices.Equal(registry.logins, want) {
		t.Errorf("the registry saw %q, want the first caller's namespace and token", registry.logins)
	}
}

func TestNarrowKeyReadsAnExternalRegistryOnlyByID(t *testing.T) {
	send, _ := withRegistry(t, rest.Config{URL: "https://r"}, "acme")
	for route, want := range map[string]int{"schema?id=1": 200, "subjects": 403, "versions?subject=s": 403, "schema?subject=s&version=1": 403} {
		if status, _ := send("subscribe:acme/prod/orders:a/+", "GET acme/prod/"+route, ""); status != want {
			t.Errorf("%s: got status %d, want %d", route, status, want)
		}
	}
}

func TestExternalRegistryServesOneTenantAndSeesNoToken(t *testing.T) {
	send, registry := withRegistry(t, rest.Config{URL: "https://ada:secret@r"}, "acme")
	if _, body := send("*:*", "GET other/prod/schema?id=1", ""); !strings.Contains(body, "no_registry") {
		t.Errorf("another tenant got %s", body)
	}
	if _, body := send("*:*", "GET acme/prod/schema?id=1", ""); !strings.Contains(body, "string") {
		t.Errorf("its tenant got %s", body)
	}
	for _, route := range []string{"schema?id=../config", "schema?subject=..&version=1", "versions", "schema?subject=s&version=x"} {
		if status, _ := send("*:*", "GET acme/prod/"+route, ""); status != 400 {
			t.Errorf("%s: status %d", route, status)
		}
	}
	if !slices.Equal(registry.logins, []string{"ada:secret"}) {
		t.Errorf("the registry saw %q", registry.logins)
	}
}

func TestEachItemIsDecodedOrHasItsReason(t *testing.T) {
	send, _ := withRegistry(t, rest.Config{URL: "https://r"}, "*")
	long := "\x00\x00\x00\x00\x01\x80\x80\x08" + strings.Repeat("é", 1<<15)
	_, body := send("*:*", "POST t/n/decode", decodeRequest(hello, "plain", hello[:8], "\x00\x00\x00\x00\x02x", long))
	var out struct{ Items []decodedItem }
	if err := json.Unmarshal([]byte(body), &out); err != nil || len(out.Items) != 5 {
		t.Fatalf("got %.200s", body)
	}
	got := out.Items
	if got[0] != (decodedItem{ID: "1", JSON: `"hello"`}) || got[1] != (decodedItem{}) || got[2].Error == "" || got[3].Error != "schema 2: not found" {
		t.Errorf("got %+v", got[:4])
	}
	if last := got[4]; !last.Truncated || len(last.JSON) != maxShown-1 {
		t.Errorf("a long value has %d bytes, and the error %q", len(last.JSON), last.Error)
	}
	for body, want := range map[string]int{
		decodeRequest(make([]string, maxDecodeItems)...): 200, decodeRequest(make([]string, maxDecodeItems+1)...): 400,
		decodeRequest(strings.Repeat("x", maxDecodeBody)): 413,
	} {
		if status, _ := send("*:*", "POST t/n/decode", body); status != want {
			t.Errorf("a body of %d bytes: status %d, want %d", len(body), status, want)
		}
	}
}

func TestSubjectSelectsTheContextOfAnID(t *testing.T) {
	send, _ := withRegistry(t, rest.Config{URL: "https://r"}, "*")
	item := func(subject string) string {
		return fmt.Sprintf(`{"data": "AAAAAAEA", "header": null, "subject": %q}`, subject)
	}
	_, body := send("*:*", "POST t/n/decode", "["+strings.Repeat(item("Other-value")+",", maxDecodeItems-1)+item("Other-key")+"]")
	var out struct{ Items []decodedItem }
	if err := json.Unmarshal([]byte(body), &out); err != nil || len(out.Items) != maxDecodeItems {
		t.Fatalf("got %.200s", body)
	}
	if value, key := out.Items[0], out.Items[maxDecodeItems-1]; value.JSON != `""` || key.JSON != "0" {
		t.Errorf("got the value %+v and the key %+v", value, key)
	}
	if _, body := send("*:*", "GET t/n/schema?id=1&subject=Other-key", ""); !strings.Contains(body, "long") {
		t.Errorf("the link from the key shows %s", body)
	}
	if status, _ := send("*:*", "POST t/n/decode", "["+item(strings.Repeat("x", 1000))+"]"); status != 400 {
		t.Errorf("a long subject: status %d", status)
	}
}
