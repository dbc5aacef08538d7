// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"margay.dev/wire/control"
)

func TestCreateIgnoresOmittedSettings(t *testing.T) {
	l := newLab(t)
	var changed, got control.Queue
	l.do("POST", queues, l.owner, `{"name":"jobs"}`).decode(http.StatusCreated, &got)
	l.do("PATCH", queues+"/jobs", l.owner, `{"max_age":"7d"}`).decode(http.StatusOK, &changed)
	l.do("POST", queues, l.owner, `{"name":"jobs"}`).decode(http.StatusCreated, &got)
	if got != changed {
		t.Errorf("got %+v, want %+v", got, changed)
	}
	l.do("POST", queues, l.owner, `{"name":"jobs","max_age":"0s"}`).problem(http.StatusConflict, "already_exists")
}

func TestPutCreatesOrReplacesTheSettings(t *testing.T) {
	l := newLab(t)
	put := func(path, body string) (d control.LogDocument) {
		l.do("PUT", path, l.owner, body).decode(http.StatusOK, &d)
		return d
	}
	for name, collection := range map[string]string{"s": base, "c": caches, "q": queues} {
		path, named := collection+"/"+name, `{"name":"`+name+`",`
		first := put(path, named+`"shards":2,"fsync":"interval"}`)
		second := put(path, named+`"dedup_window":"1h"}`)
		if second.ID != first.ID || second.Shards != 2 || second.Fsync != control.FsyncAlways || second.DedupWindow.String() != "1h" {
			t.Errorf("got %+v after %+v", second, first)
		}
		if again := put(path, named+`"dedup_window":"1h"}`); again != second {
			t.Errorf("the repeat changed it to %+v", again)
		}
		otherHash := `"partitioner":"xxh64"}`
		if collection == caches {
			otherHash = `"partitioner":"murmur2"}`
		}
		for _, impossible := range []string{`"shards":3}`, `"storage":"memory"}`, `"replicas":2}`, otherHash} {
			l.do("PUT", path, l.owner, named+impossible).problem(http.StatusUnprocessableEntity, "bad_request")
		}
		l.do("PUT", path, l.owner, `{"name":"other"}`).problem(http.StatusBadRequest, "bad_request")
	}
	l.do("PUT", queues+"/s", l.owner, `{"name":"s"}`).problem(http.StatusConflict, "already_exists")
}

func TestSetChecksPreconditions(t *testing.T) {
	l := newLab(t)
	put := func(maxAge, header, value string, want int) (etag string) {
		t.Helper()
		a := l.do("PUT", base+"/s", l.owner, `{"name":"s","max_age":"`+maxAge+`"}`, header, value)
		if a.status != want {
			t.Fatalf("%s %s: got %d %.200s, want %d", header, value, a.status, a.body, want)
		}
		return a.header.Get("ETag")
	}
	put("1h", "If-Match", "*", 412)
	put("1h", "If-None-Match", "7", 400)
	first := put("1h", "If-None-Match", "*", 200)
	second := put("7d", "If-Match", first, 200)
	put("1h", "If-Match", first, 412)
	put("1h", "If-None-Match", "*", 412)
	if got := put("7d", "If-Match", second, 200); got != second {
		t.Errorf("the same settings changed the ETag from %s to %s", second, got)
	}
}

func TestExpiredCreationIsRefused(t *testing.T) {
	l := newLab(t)
	create := func(sent string) response {
		return l.do(http.MethodPost, base, l.owner, `{"name":"s"}`, control.SentHeader, sent)
	}
	late := create(fmt.Sprint(time.Now().Add(-2 * time.Minute).UnixMilli()))
	late.problem(http.StatusRequestTimeout, "timeout")
	l.do(http.MethodGet, base+"/s", l.owner, "").problem(http.StatusNotFound, "not_found")
	create(late.header.Get(control.TimeHeader)).decode(http.StatusCreated, &control.Stream{})
}
