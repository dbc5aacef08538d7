// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestOddKeys(t *testing.T) { simulate(t, testOddKeys) }

func testOddKeys(t *testing.T) {
	f := start(t, Config{})
	keys := []string{"a", "a/", "/a", "a/b", "a//b", "a/../b", ".", "..", "%", "%2F", "%252F", "a b+c;d", "?#&=", "é", "\xff\x00", "\r\nX: y", "<html>", strings.Repeat("\xfe", 4096)}
	for _, key := range keys {
		f.want(204, "PUT /caches/c/keys/"+strings.ReplaceAll(url.PathEscape(key), "%2F", "/"), key, "Content-Type", "text/html")
		for _, path := range []string{"keys/" + url.PathEscape(key), "key?key=" + url.QueryEscape(key)} {
			r := f.want(200, "GET /caches/c/"+path, "", "Accept", "text/html")
			if h := r.header; r.body != key || h.Get("Content-Type") != binaryType || h.Get("X-Content-Type-Options") != "nosniff" ||
				!strings.Contains(h.Get("Content-Security-Policy"), "sandbox") {
				t.Errorf("%.50s: %.50q with %v", path, r.body, h)
			}
		}
	}
	var listed []string
	for cursor, more := "", true; more; more = cursor != "" {
		page := parse[entryPage](f.want(200, "GET /caches/c/keys?limit=1&keys_only=true&cursor="+cursor, "").body)
		for _, e := range page.Items {
			listed = append(listed, string(must(decodeBytes([]byte(*e.Key), e.KeyEncoding))))
		}
		cursor = page.Next
	}
	if slices.Sort(keys); !slices.Equal(listed, keys) {
		t.Errorf("listed %.20q", listed)
	}
}

func TestConditionalRequests(t *testing.T) { simulate(t, testConditionalRequests) }

func testConditionalRequests(t *testing.T) {
	f := start(t, Config{})
	writer := f.key("writer", "write:default/c")
	for _, step := range []struct {
		method, header, tags string
		status               int
		etag                 string
	}{
		{"PUT", "If-Match", `*`, 412, ``},
		{"PUT", "If-Match", `"0"`, 412, ``},
		{"PUT", "If-None-Match", `*`, 204, `"1"`},
		{"PUT", "If-None-Match", `*`, 412, `"1"`},
		{"PUT", "If-Match", ``, 400, ``},
		{"PUT", "If-Match", `1`, 400, ``},
		{"PUT", "If-Match", `W/"1"`, 412, `"1"`},
		{"PUT", "If-Match", `"9", "1"`, 204, `"2"`},
		{"PUT", "If-Match", `*`, 204, `"3"`},
		{"GET", "If-None-Match", `W/"3"`, 304, `"3"`},
		{"HEAD", "If-None-Match", `"2"`, 200, `"3"`},
		{"GET", "If-Match", `"2"`, 412, `"3"`},
		{"DELETE", "If-Match", `"2"`, 412, `"3"`},
		{"DELETE", "If-Match", `"3"`, 204, `"4"`},
		{"GET", "If-None-Match", `"3"`, 404, `"0"`},
	} {
		c := f.caller
		if step.method == "PUT" {
			c = writer
		}
		if got := c.want(step.status, step.method+" /caches/c/keys/k", "", step.header, step.tags).header.Get("Margay-Version"); got != strings.Trim(step.etag, `"`) {
			t.Errorf("%+v: version %s", step, got)
		}
	}
	for ttl, expires := range map[string]bool{"1h": true, "none": false} {
		f.want(204, "PUT /caches/c/keys/k?ttl="+ttl, "v")
		if got := f.want(200, "GET /caches/c/keys/k", "").header.Get("Margay-Expires"); (got != "") != expires {
			t.Errorf("ttl=%s expires at %q", ttl, got)
		}
	}
}

func TestPutKeepsAGivenExpiry(t *testing.T) { simulate(t, testPutKeepsAGivenExpiry) }

func testPutKeepsAGivenExpiry(t *testing.T) {
	f := start(t, Config{})
	const key = " /caches/c/keys/k"
	expiry := func() time.Time {
		return must(time.Parse(time.RFC3339, f.want(200, "GET"+key, "").header.Get("Margay-Expires")))
	}
	f.want(204, "PUT"+key+"?ttl=1m", "old")
	before := expiry()
	put := "PUT" + key + "?ttl=" + before.Format(time.RFC3339Nano)
	time.Sleep(30 * time.Second)
	sent := time.Now()
	f.want(204, put, "new")
	if took, moved := time.Since(sent), expiry().Sub(before); moved < 0 || moved > took+time.Microsecond {
		t.Errorf("the expiry moved by %v in a put of %v", moved, took)
	}
	time.Sleep(time.Minute)
	f.want(400, put, "late")
}

func TestWatchResumes(t *testing.T) { simulate(t, testWatchResumes) }

func testWatchResumes(t *testing.T) {
	f := start(t, Config{})
	const keys = 2500 // several pages
	f.want(200, "POST /streams/c/records", numbered(0, keys), "Content-Type", ndjsonType)
	w := f.tail("/caches/c/keys?snapshot=true")
	next := func(kind string) change {
		t.Helper()
		ch := parse[change](w.want(eventMessage))
		if ch.Change != kind {
			t.Fatalf("got %+v, want %s", ch, kind)
		}
		return ch
	}
	next("reset")
	next("put")
	w.Close()
	w = f.tail("/caches/c/keys", "Last-Event-ID", w.id)
	next("reset")
	for range keys {
		next("put")
	}
	next("snapshot_complete")
	w.Close()
	f.want(204, "DELETE /caches/c/keys/d/7/t", "")
	w = f.tail("/caches/c/keys?snapshot=true", "Last-Event-ID", w.id)
	if ch := next("deleted"); *ch.Key != "d/7/t" || ch.Value != nil {
		t.Errorf("got %+v", ch)
	}
}

func TestETagOfADeletedCacheMatchesNothing(t *testing.T) {
	simulate(t, testETagOfADeletedCacheMatchesNothing)
}

func testETagOfADeletedCacheMatchesNothing(t *testing.T) {
	f := start(t, Config{})
	const key = " /caches/c/keys/k"
	writer, reader := f.key("writer", "write:default/c"), f.key("reader", "read:default/c")
	stale := writer.want(204, "PUT"+key, "old").header.Get("ETag")
	reader.want(304, "GET"+key, "", "If-None-Match", "W/"+stale)
	late := f.key("late", "write:default/c")
	late.want(412, "PUT"+key, "", "If-None-Match", stale)

	f.operator().want(204, "DELETE /caches/c", "")
	f.create("cache")
	current := f.want(204, "PUT"+key, "new").header.Get("ETag")
	for range 2 { // the first request finds the deleted cache's route
		writer.want(412, "PUT"+key, "lost update", "If-Match", stale)
		writer.want(412, "DELETE"+key, "", "If-Match", stale)
		if r := reader.want(200, "GET"+key, "", "If-None-Match", stale); r.body != "new" || r.header.Get("ETag") != current {
			t.Errorf("got %+v, want the ETag %s", r, current)
		}
	}
	late.want(204, "PUT"+key, "newer", "If-Match", current)
	writer.want(204, "PUT"+key, "newest", "If-Match", `"2"`)
}

func TestMissingKeyDiffersFromMissingCache(t *testing.T) {
	simulate(t, testMissingKeyDiffersFromMissingCache)
}

func testMissingKeyDiffersFromMissingCache(t *testing.T) {
	f := start(t, Config{})
	version := func(cache string) string {
		return f.want(404, "GET /caches/"+cache+"/keys/k", "").header.Get("Margay-Version")
	}
	if key, cache := version("c"), version("other"); key != "0" || cache != "" {
		t.Errorf("a missing key has version %q, and a missing cache %q", key, cache)
	}
	f.operator().want(204, "DELETE /caches/c", "")
	eventually(t, "the deleted cache to be reported", func() bool { return version("c") == "" })
}
