// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"margay.dev/wire/control"
)

func TestIncrement(t *testing.T) { simulate(t, testIncrement) }

func testIncrement(t *testing.T) {
	f := start(t, Config{})
	const add = "POST /caches/c/increment?key=a/b"
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() { f.want(200, add, "") })
	}
	wg.Wait()
	r := f.want(200, add+"&delta=-25&ttl=1h", "")
	f.want(200, add+"&delta=0", "")
	if r.body != `{"value":-5,"version":21}`+"\n" {
		t.Errorf("response: %s", r.body)
	}
	for status, queries := range map[int][]string{
		400: {"&delta=", "&ttl=0s", "&ttl=soon", "&initial_ttl=0s", "&initial_ttl=none", "&initial_ttl=1m&ttl=none"},
		409: {"&delta=-9223372036854775807"},
		422: {"&delta=1.5", "&delta=9223372036854775808", "&by=2"},
	} {
		for _, query := range queries {
			f.want(status, add+query, "")
		}
	}
	f.want(400, add, "5")
	f.want(400, add, "", "If-Match", r.header.Get("ETag"))
	f.key("writer", "write:default/c").want(403, add, "")
	if got := f.want(200, "GET /caches/c/keys/a/b", ""); got.body != "-5" || got.header.Get("Margay-Expires") == "" {
		t.Errorf("got %+v", got)
	}
	f.want(204, "PUT /caches/c/keys/a/b", "text", "If-Match", f.want(200, add, "").header.Get("ETag"))
	if r := f.want(409, add, ""); !strings.Contains(r.body, "not_a_number") {
		t.Errorf("incrementing text: %s", r.body)
	}
}

func TestInitialTTLAppliesOnlyToANewKey(t *testing.T) {
	simulate(t, testInitialTTLAppliesOnlyToANewKey)
}

func testInitialTTLAppliesOnlyToANewKey(t *testing.T) {
	f := start(t, Config{})
	expiryAfter := func(query string, headers ...string) string {
		f.want(200, "POST /caches/c/increment?key=n&"+query, "", headers...)
		return f.want(200, "GET /caches/c/keys/n", "").header.Get("Margay-Expires")
	}
	first := expiryAfter("initial_ttl=1h")
	if first == "" {
		t.Fatal("the new counter does not expire")
	}
	if second := expiryAfter("initial_ttl=2h", "Idempotency-Key", "a"); second != first {
		t.Errorf("the counter expires at %s, want %s", second, first)
	}
}

func TestTouch(t *testing.T) { simulate(t, testTouch) }

func testTouch(t *testing.T) {
	f := start(t, Config{})
	const touch = "POST /caches/c/touch?key=k"
	f.want(404, touch+"&ttl=1h", "")
	f.want(204, "PUT /caches/c/keys/k", "v")
	f.want(422, touch, "")
	f.want(400, touch+"&ttl=", "")
	f.want(400, touch+"&ttl=-1s", "")
	f.want(400, touch+"&ttl=1h", "", "If-Match", `"1"`)
	for _, ttl := range []string{"1h", "none"} {
		tag := f.want(204, touch+"&ttl="+ttl, "").header.Get("ETag")
		got := f.want(200, "GET /caches/c/keys/k", "")
		if got.body != "v" || got.header.Get("ETag") != tag || (got.header.Get("Margay-Expires") == "") != (ttl == "none") {
			t.Errorf("after ttl=%s with ETag %s: %+v", ttl, tag, got)
		}
	}
}

func TestShardKeyOverridesTheKey(t *testing.T) { simulate(t, testShardKeyOverridesTheKey) }

func testShardKeyOverridesTheKey(t *testing.T) {
	f := start(t, Config{})
	shard := parse[ack](f.want(200, post+"?key=order", "v").body).Shard
	for i := range 8 {
		f.want(200, fmt.Sprint(post, "?shard_key=order&key=", i), "v")
		f.want(200, post+"?shard_key=order", "v", "Idempotency-Key", fmt.Sprint(i))
		f.want(200, post, fmt.Sprintf(`{"key":"%d","shard_key":"order","value":1}`, i), "Content-Type", ndjsonType)
	}
	f.want(200, post+"?shard_key=order", numbered(0, 8), "Content-Type", ndjsonType)
	f.want(400, post+"?shard_key=", "v")
	f.want(400, post, `{"shard_key":7,"value":1}`, "Content-Type", ndjsonType)
	if got := f.records(fmt.Sprint("shard=", shard)); len(got) != 33 {
		t.Errorf("%d of 33 records are in the shard", len(got))
	}
}

func TestConditionalPublish(t *testing.T) { simulate(t, testConditionalPublish) }

func testConditionalPublish(t *testing.T) {
	f := start(t, Config{})
	const expect = post + "?key=k&if_version="
	var wg sync.WaitGroup
	var winners atomic.Int32
	for range 8 {
		wg.Go(func() {
			r := f.try(expect+"0", "v")
			if r.status == http.StatusOK {
				winners.Add(1)
			} else if r.status != http.StatusPreconditionFailed {
				t.Errorf("%+v", r)
			}
			if r.header.Get("Margay-Version") != "1" {
				t.Errorf("%+v", r)
			}
		})
	}
	if wg.Wait(); winners.Load() != 1 {
		t.Fatalf("%d writers won", winners.Load())
	}
	f.want(200, expect+"1", "v", "Idempotency-Key", "once")
	if r := f.want(200, expect+"1", "v", "Idempotency-Key", "once"); !parse[ack](r.body).Duplicate {
		t.Errorf("the retry got %s", r.body)
	}

	lines := func(version string) string {
		return `{"key":"k","value":1,"if_version":` + version + "}\n" + `{"key":"k","value":2}`
	}
	r := f.want(412, post, "\n"+lines("1"), "Content-Type", ndjsonType)
	if p := parse[control.ProblemDocument](r.body); p.Class != "fatal" || !strings.Contains(p.Detail, "line 2") || r.header.Get("Margay-Version") != "2" {
		t.Errorf("%+v", r)
	}
	for _, version := range []string{"null", "-1", `"2"`, "2.5"} {
		f.want(400, post, lines(version), "Content-Type", ndjsonType)
	}
	f.want(400, post, lines("2"), "Content-Type", ndjsonType, "Idempotency-Key", "not atomic")
	f.want(400, post, `{"value":1,"if_version":0}`, "Content-Type", ndjsonType)
	f.want(400, expect+"2", `{"value":1}`, "Content-Type", ndjsonType)
	for _, request := range []string{expect, expect + "x", expect + "-1", expect + "18446744073709551615", post + "?if_version=0"} {
		f.want(400, request, "v")
	}
	f.want(200, post, lines("2"), "Content-Type", ndjsonType)
	if got := f.records(""); len(got) != 4 {
		t.Errorf("%d records were stored, want 4", len(got))
	}
}

func gzipped(text string) string {
	var b bytes.Buffer
	w := must(gzip.NewWriterLevel(&b, gzip.BestSpeed))
	must(w.Write([]byte(text)))
	must(0, w.Close())
	return b.String()
}

func TestGzipBodies(t *testing.T) { simulate(t, testGzipBodies) }

func testGzipBodies(t *testing.T) {
	f := start(t, Config{})
	lines := gzipped(numbered(0, 50))
	badSum := lines[:len(lines)-8] + "\x00\x00\x00\x00" + lines[len(lines)-4:]
	for _, body := range []string{"", "plain text, not gzip", lines[:len(lines)/2], lines[:len(lines)-8], badSum, lines + "x"} {
		f.want(400, post, body, "Content-Encoding", "gzip")
	}
	mebibyte := gzipped(strings.Repeat("\n", 1<<20))
	for _, body := range []string{strings.Repeat(mebibyte, 8) + gzipped("\n"), strings.Repeat(mebibyte, 40)} {
		if r := f.want(413, post, body, "Content-Encoding", "gzip"); !strings.Contains(r.body, "decoded") {
			t.Errorf("too large: %s", r.body)
		}
	}
	for _, encoding := range []string{"br", "gzip, gzip"} {
		if r := f.want(415, post, lines, "Content-Encoding", encoding); r.header.Get("Accept-Encoding") != "gzip" {
			t.Errorf("%s: %+v", encoding, r)
		}
	}
	f.want(200, post, lines+gzipped(numbered(50, 60)), "Content-Encoding", "GZIP", "Content-Type", ndjsonType)
	if got := f.records(""); len(got) != 60 {
		t.Errorf("%d records were stored, want 60", len(got))
	}
	for _, value := range []string{"", "value"} {
		f.want(204, "PUT /caches/c/keys/k", gzipped(value), "Content-Encoding", "gzip")
		if got := f.want(200, "GET /caches/c/keys/k", "").body; got != value {
			t.Errorf("got %q, want %q", got, value)
		}
	}
	eventually(t, "the memory to be released", func() bool { return f.gateway.bodies.TryAcquire(DefaultBodyMemory) })
}

func TestPagesMayTraceAndExchangeTokens(t *testing.T) {
	simulate(t, testPagesMayTraceAndExchangeTokens)
}

func testPagesMayTraceAndExchangeTokens(t *testing.T) {
	const origin = "https://app.example"
	f := start(t, Config{Origins: []string{origin}})
	root := f.caller
	root.base = f.node.HTTP()
	for _, path := range []string{namespace + "/streams/s/records", "/v1/token"} {
		h := root.want(204, "OPTIONS "+path, "", "Origin", origin).header
		for _, name := range []string{"traceparent", "tracestate", "baggage", "content-encoding", "content-type"} {
			if !strings.Contains(strings.ToLower(h.Get("Access-Control-Allow-Headers")), name) || h.Get("Access-Control-Allow-Origin") != origin {
				t.Errorf("%s with %s: %v", path, name, h)
			}
		}
	}
	for from, want := range map[string]string{origin: origin, "https://other.example": ""} {
		for key, status := range map[string]int{f.credential: 200, "mgk_wrong": 401} {
			r := root.want(status, "POST /v1/token", `{"api_key":"`+key+`"}`, "Origin", from, "Content-Type", jsonType)
			if got := r.header.Get("Access-Control-Allow-Origin"); got != want {
				t.Errorf("status %d for %s allows %q", status, from, got)
			}
		}
	}
}

func TestAPIKeyManagesLogsUntilRevoked(t *testing.T) {
	simulate(t, testAPIKeyManagesLogsUntilRevoked)
}

func testAPIKeyManagesLogsUntilRevoked(t *testing.T) {
	f := start(t, Config{})
	manager := f.key("manager", "manage:default/*")
	manager.want(201, "POST /streams", `{"name":"made"}`, "Content-Type", jsonType)
	manager.want(201, "POST /logs/q/groups", `{"name":"g"}`, "Content-Type", jsonType)
	manager.want(204, "POST /logs/q/groups/g/pause", "")
	root := f.caller
	root.base = f.node.HTTP()
	eventually(t, "the audit entries", func() bool {
		found := 0
		for _, e := range parse[control.Page[control.AuditEntry]](root.want(200, "GET /v1/audit", "").body).Items {
			if e.Actor == "default/manager" && (e.Action == "create-stream" || e.Action == "pause-group") {
				found++
			}
		}
		return found == 2 || t.Failed()
	})
	must(0, f.control.Tenancy().Keys("default").Delete(t.Context(), "manager", 0))
	manager.want(401, "GET /streams", "")
}
