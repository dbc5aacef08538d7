// SPDX-License-Identifier: Apache-2.0

package api

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"margay.dev/wire/control"
)

func TestPreconditions(t *testing.T) {
	l := newLab(t)
	for _, tc := range []struct {
		method, header, value string
		status                int
	}{
		{"DELETE", "If-Match", ``, 412},
		{"PATCH", "If-Match", ` , `, 412},
		{"DELETE", "If-Match", `"0"`, 412},
		{"DELETE", "If-Match", `W/TAG`, 412},
		{"DELETE", "If-Match", `"x", "y"`, 412},
		{"DELETE", "If-Match", `"a,b" ,, TAG`, 204},
		{"PATCH", "If-Match", `TAG, "x"`, 200},
		{"DELETE", "If-Match", `*`, 204},
		{"GET", "If-Match", `"x"`, 412},
		{"GET", "If-None-Match", `TAG`, 304},
		{"HEAD", "If-None-Match", `"x", W/TAG`, 304},
		{"GET", "If-None-Match", `"x"`, 200},
		{"DELETE", "If-None-Match", `*`, 412},
		{"PATCH", "If-None-Match", `TAG`, 412},
		{"DELETE", "If-None-Match", `7`, 400},
	} {
		etag := l.do("POST", base, l.owner, `{"name":"s"}`).header.Get("ETag")
		a := l.do(tc.method, base+"/s", l.owner, `{}`, tc.header, strings.ReplaceAll(tc.value, "TAG", etag))
		if a.status != tc.status || (a.status == 304 && (a.body != "" || a.header.Get("ETag") != etag)) {
			t.Errorf("%v: got %d %.80s", tc, a.status, a.body)
		}
		if gone := l.do("GET", base+"/s", l.owner, "").status == 404; gone != (tc.status == 204) {
			t.Errorf("%v: deleted = %v", tc, gone)
		}
	}
	l.do("PUT", logLevelPath, l.owner, `{"level":"warn"}`, "If-Match", `"1"`).problem(412, "conflict")
}

func TestCreatedHasLocation(t *testing.T) {
	l := newLab(t)
	for _, collection := range []string{"streams", "caches", "queues"} {
		path := strings.TrimSuffix(base, "streams") + collection
		if got := l.do("POST", path, l.owner, `{"name":"`+collection+`"}`).header.Get("Location"); got != path+"/"+collection {
			t.Errorf("POST %s: Location %q", path, got)
		}
	}
}

func TestHeadIsGetWithoutBody(t *testing.T) {
	l := newLab(t)
	l.do("POST", base, l.owner, `{"name":"s"}`)
	server := httptest.NewServer(l.api)
	defer server.Close()
	for _, path := range []string{base, base + "/s", base + "/absent", OpenAPIPath, logLevelPath} {
		req, _ := http.NewRequest(http.MethodHead, server.URL+path, nil)
		req.Header.Set("Authorization", "bEaReR  "+l.owner)
		res, err := server.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(res.Body)
		res.Body.Close()
		if get := l.do("GET", path, l.owner, ""); res.StatusCode != get.status || res.Header.Get("ETag") != get.header.Get("ETag") || len(body) > 0 {
			t.Errorf("HEAD %s: %s, GET: %d", path, res.Status, get.status)
		}
	}
	if a := l.do("HEAD", base, "", ""); a.status != http.StatusUnauthorized {
		t.Errorf("HEAD without a token: %d", a.status)
	}
}

func TestNullInMergePatchRestoresDefault(t *testing.T) {
	l := newLab(t)
	var want, got control.Stream
	l.do("POST", base, l.owner, `{"name":"s","segment_age":"1h"}`).decode(201, &want)
	patch := func(body string) response {
		return l.do("PATCH", base+"/s", l.owner, body, "Content-Type", "application/merge-patch+json")
	}
	patch(`{"max_age":"1h","fsync":"interval","dedup_window":"1h","ack":"leader"}`).decode(200, nil)
	patch(`{"shards":null,"replicas":null,"storage":null,"ack":null,"min_ack":null,"fsync":null,"fsync_interval":null,"keep":null,
		"max_keys":null,"ttl":null,"max_age": null,"on_full":null,"dedup_window":null,"segment_bytes":null,"max_bytes":2000000}`).decode(200, &got)
	if want.Version, want.MaxBytes = got.Version, 2000000; got != want {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
	for _, body := range []string{`null`, `{"bogus":null}`, `{"ttl":null,"ttl":"1s"}`} {
		patch(body).problem(400, "bad_request")
	}
}

func TestMediaTypes(t *testing.T) {
	l := newLab(t)
	for _, media := range []string{"Application/JSON", "application/json ; Charset=UTF-8", ""} {
		if a := l.do("POST", base, l.owner, "\ufeff"+`{"name":"s"}`, "Content-Type", media); a.status != 201 {
			t.Errorf("%q: %d", media, a.status)
		}
	}
	for header, value := range map[string]string{"Content-Type": "application/x-www-form-urlencoded", "Content-Encoding": "gzip"} {
		if a := l.do("POST", base, l.owner, `{"name":"s"}`, header, value); a.status != 415 || !strings.Contains(a.body, "Content-Type: application/json") {
			t.Errorf("%s: %d %.200s", value, a.status, a.body)
		}
	}
	if a := l.do("PUT", base, l.owner, ""); !strings.Contains(a.body, "Allow header") {
		t.Errorf("wrong method: %s", a.body)
	}
}

func TestPostEvaluatesPreconditions(t *testing.T) {
	l := newLab(t)
	const body = `{"name":"orders"}`
	l.do("POST", base, l.owner, body, "If-Match", `"7"`).problem(http.StatusPreconditionFailed, "conflict")
	l.do("POST", base, l.owner, body, "If-Match", "7").problem(http.StatusBadRequest, "bad_request")
	l.do("GET", base+"/orders", l.owner, "").problem(http.StatusNotFound, "not_found")
	l.do("POST", base, l.owner, body, "If-Match", "*").decode(http.StatusCreated, nil)
	l.do("POST", base, l.owner, `{"name":"new"}`, "If-None-Match", "*").decode(http.StatusCreated, nil)
}

func TestDocsPageIsSelfContained(t *testing.T) {
	page := newLab(t).do("GET", docsPath, "", "").body
	for text, want := range map[string]bool{"Create a stream": true, "max_age": true, "</html>": true, "<script": false, `="http`: false} {
		if strings.Contains(page, text) != want {
			t.Errorf("the page contains %q: %v", text, !want)
		}
	}
}
