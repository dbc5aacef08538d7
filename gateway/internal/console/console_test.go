// SPDX-License-Identifier: Apache-2.0

package console

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/controlplane"
	"margay.dev/wire/code"
)

// browser calls a console in front of a real control plane, and keeps the session.
type browser struct {
	t                  *testing.T
	plane              *controlplane.Server
	planeDown          bool
	console            http.Handler
	key, cookie, proof string
}

func withBrowser(t *testing.T, test func(*testing.T, *browser)) {
	synctest.Test(t, func(t *testing.T) {
		plane, err := controlplane.New(t.Context(), controlplane.Config{Dir: t.TempDir(), Node: "n1"})
		if err != nil {
			t.Fatal(err)
		}
		defer plane.Close()
		b := &browser{t: t, plane: plane}
		b.rotateKey()
		b.console = New(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if b.planeDown {
				writeProblem(w, code.New(code.Unavailable, "down"))
				return
			}
			plane.Handler().ServeHTTP(w, r)
		}), Registry{})
		test(t, b)
	})
}

func (b *browser) rotateKey() {
	var err error
	if b.key, err = b.plane.RotateAPIKey(b.t.Context(), "local"); err != nil {
		b.t.Fatal(err)
	}
}

type reply struct {
	Token, Proof, Code string
	header             http.Header
}

// expect sends a request with the session and with pairs of header names and values.
func (b *browser) expect(status int, route, body string, headers ...string) reply {
	b.t.Helper()
	method, path, _ := strings.Cut(route, " ")
	r, w := httptest.NewRequest(method, path, strings.NewReader(body)), httptest.NewRecorder()
	headers = append([]string{"Cookie", b.cookie, proofHeader, b.proof}, headers...)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	b.console.ServeHTTP(w, r)
	if w.Code != status || strings.Contains(fmt.Sprint(w.Header(), w.Body), b.key) {
		b.t.Fatalf("%s: got %d %.300s, want %d without the API key", route, w.Code, w.Body, status)
	}
	out := reply{header: w.Header()}
	if json.Unmarshal(w.Body.Bytes(), &out); out.Proof != "" {
		b.cookie, _, _ = strings.Cut(w.Header().Get("Set-Cookie"), ";")
		b.proof = out.Proof
	}
	return out
}

const post, get = "POST " + sessionPath, "GET " + sessionPath

func credential(s string) string { return fmt.Sprintf(`{"credential":%q}`, s) }

func TestLinkWorksOnceAndExpires(t *testing.T) {
	withBrowser(t, func(_ *testing.T, b *browser) {
		link := func() string {
			return fmt.Sprintf(`{"code":%q}`, b.expect(200, "POST "+linksPath, "", "Authorization", "Bearer "+b.key).Code)
		}
		first, second := link(), link()
		b.expect(200, post, first)
		b.expect(401, post, first)
		time.Sleep(LinkLife)
		b.expect(401, post, second)
		b.expect(200, get, "")
		b.expect(401, "POST "+linksPath, "")
	})
}

func TestSessionNeedsCookieAndProof(t *testing.T) {
	withBrowser(t, func(t *testing.T, b *browser) {
		cookie := b.expect(200, post, credential(" "+b.key+"\r\n"), "Origin", "https://example.com").header.Get("Set-Cookie")
		if !strings.HasSuffix(cookie, "HttpOnly; Secure; SameSite=Strict") {
			t.Errorf("cookie %s", cookie)
		}
		b.expect(401, get, "", "Cookie", "")
		b.expect(401, get, "", proofHeader, "")
		b.expect(401, "GET /v1/tenants", "")
		b.expect(403, post, credential(b.key), "Origin", "http://example.com:81")
		b.expect(200, "GET /v1/tenants", "", "Authorization", "Bearer "+b.expect(200, get, "").Token)
		b.expect(200, "DELETE "+sessionPath, "")
		b.expect(401, get, "")
	})
}

func TestSessionFollowsItsCredential(t *testing.T) {
	withBrowser(t, func(t *testing.T, b *browser) {
		first := b.expect(200, post, credential(b.key)).Token
		time.Sleep(tokenReuse)
		if b.planeDown = true; b.expect(200, get, "").Token != first {
			t.Error("the token was lost in an outage")
		}
		b.expect(503, get+"?renew", "")
		b.planeDown = false
		time.Sleep(time.Hour)
		b.expect(200, "GET /v1/tenants", "", "Authorization", "Bearer "+b.expect(200, get, "").Token)
		time.Sleep(sessionLife)
		b.expect(401, get, "")

		b.expect(200, post, credential(b.expect(200, post, credential(b.key)).Token))
		time.Sleep(time.Hour) // a token cannot be renewed
		b.expect(401, get, "")

		b.expect(200, post, credential(b.key))
		b.rotateKey()
		b.expect(401, get+"?renew", "")
		b.expect(401, get, "")
	})
}

func TestAnotherProcessLeavesLinksAndSessionsAlone(t *testing.T) {
	withBrowser(t, func(t *testing.T, b *browser) {
		own, other := b.console, New(b.plane.Handler(), Registry{})
		link := fmt.Sprintf(`{"code":%q}`, b.expect(200, "POST "+linksPath, "", "Authorization", "Bearer "+b.key).Code)
		for _, request := range []struct{ route, body string }{{post, link}, {get, ""}, {"DELETE " + sessionPath, ""}} {
			b.console = other
			h := b.expect(421, request.route, request.body).header
			if h.Get("Connection") != "close" || h.Get("Set-Cookie") != "" {
				t.Errorf("%s: got %v, want the connection closed and the cookie kept", request.route, h)
			}
			b.console = own
			b.expect(200, request.route, request.body)
		}
	})
}

func TestSignInRefusesBadInput(t *testing.T) {
	withBrowser(t, func(_ *testing.T, b *browser) {
		for body, status := range map[string]int{
			"": 400, "[]": 400, `{"code":"a","credential":"b"}`: 400, strings.Repeat(" ", maxSignInBody+1): 413,
			credential("mgk_wrong"): 401, credential("a.b.c"): 401, credential("a\r\nb: c"): 401,
		} {
			b.expect(status, post, body)
		}
	})
}

func TestAssetsHaveTypesAndPolicy(t *testing.T) {
	withBrowser(t, func(t *testing.T, b *browser) {
		names, _ := fs.Glob(assets, "dist/*")
		for _, name := range append(names, "/") {
			route := "GET " + strings.Replace(name, "dist/", prefix, 1)
			h := b.expect(200, route, "").header
			if h.Get("Content-Type") == "" || h.Get("Content-Security-Policy") != policy {
				t.Errorf("%s: %v", route, h)
			}
			b.expect(304, route, "", "If-None-Match", h.Get("ETag"))
		}
		b.expect(404, "GET /console/missing.js", "")
	})
}

func TestFullVaultEvictsTheHeaviestUser(t *testing.T) {
	v := newVault(time.Hour)
	v.put("quiet", &login{tenant: "a", name: "quiet"})
	for i := range 2 * maxPerCaller {
		v.put(fmt.Sprint(i), &login{tenant: "a", name: "busy"})
	}
	if len(v.entries) != maxPerCaller+1 || v.get("0") != nil {
		t.Errorf("%d entries after one caller's flood", len(v.entries))
	}
	for len(v.entries) < maxEntries {
		v.entries = append(v.entries, entry{expires: time.Now().Add(time.Hour), login: &login{tenant: "b"}})
	}
	v.put("new", &login{tenant: "c"})
	if len(v.entries) != maxEntries || v.get("quiet") == nil || v.get("new") == nil {
		t.Errorf("%d entries, or a small tenant was evicted", len(v.entries))
	}
}

func TestParseAddress(t *testing.T) {
	for address, valid := range map[string]bool{
		"http://localhost:7424/": true, " HTTP://[::1]:1\n": true, "https://example.com": true,
		"": false, "localhost:7424": false, "http://example.com": false, "https://example.com/path": false,
	} {
		if _, err := ParseAddress(address); (err == nil) != valid {
			t.Errorf("%q: %v", address, err)
		}
	}
}
