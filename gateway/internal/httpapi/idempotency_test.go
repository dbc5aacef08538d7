// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"margay.dev/node"
	"margay.dev/wire/control"
)

func TestRepeatedIncrementAddsOnce(t *testing.T) { simulate(t, testRepeatedIncrementAddsOnce) }

func testRepeatedIncrementAddsOnce(t *testing.T) {
	f := start(t, Config{})
	const add = "POST /caches/c/increment?key=n&delta=5"
	first := f.want(200, add, "", "Idempotency-Key", "a")
	f.want(200, add, "", "Idempotency-Key", "b")
	if r := f.another((*httptest.Server).Start).want(200, add, "", "Idempotency-Key", "a"); r.body != first.body {
		t.Errorf("another gateway returned %s after %s", r.body, first.body)
	}
	f.want(400, add, "", "Idempotency-Key", "")
	f.node.Restart()
	again := f.callerAt(f.node.HTTP())
	if r := again.want(200, add, "", "Idempotency-Key", "a"); r.body != first.body {
		t.Errorf("after a restart: got %s, want %s", r.body, first.body)
	}
	again.want(200, "POST /caches/c/increment?key=other", "", "Idempotency-Key", "a")
	got := parse[entryPage](again.want(200, "GET /caches/c/keys", "").body).Items
	if len(got) != 2 || *got[0].Value != "10" || *got[1].Value != "1" || got[0].Headers != nil {
		t.Errorf("entries: %+v", got)
	}
}

func TestRepeatedPutAndDeleteChangeNothing(t *testing.T) {
	simulate(t, testRepeatedPutAndDeleteChangeNothing)
}

func testRepeatedPutAndDeleteChangeNothing(t *testing.T) {
	f := start(t, Config{})
	const put, remove, get = "PUT /caches/c/keys/k", "DELETE /caches/c/key?key=k", "GET /caches/c/keys/k"
	create := func() string {
		return f.want(204, put, "first", "If-None-Match", "*", "Idempotency-Key", "a").header.Get("ETag")
	}
	tag := create()
	f.want(204, remove, "", "If-Match", tag, "Idempotency-Key", "a") // the same key for another verb
	f.want(404, get, "")
	f.want(204, put, "later")
	if again := create(); again != tag {
		t.Errorf("the repeat returned %s, want %s", again, tag)
	}
	f.want(204, remove, "", "If-Match", tag, "Idempotency-Key", "a")
	f.want(412, put, "other", "If-None-Match", "*", "Idempotency-Key", "b")
	if r := f.want(200, get, ""); r.body != "later" {
		t.Errorf("the value is %s", r.body)
	}
}

func TestRepeatedIncrementAfterCompactionFailsAtOnce(t *testing.T) {
	simulate(t, testRepeatedIncrementAfterCompactionFailsAtOnce)
}

func testRepeatedIncrementAfterCompactionFailsAtOnce(t *testing.T) {
	f := start(t, Config{}, func(n *node.Config) { n.MaxFormat = control.FormatMinimum }) // later versions store the sum
	f.operator().want(201, "POST /caches", `{"name":"small","shards":1,"segment_bytes":4096,"dedup_window":"1h"}`, "Content-Type", jsonType)
	const add = "POST /caches/small/increment?key=n"
	f.want(200, add, "", "Idempotency-Key", "a")
	f.want(200, add, "")
	eventually(t, "the first record to be removed", func() bool {
		f.want(204, "PUT /caches/small/keys/other", strings.Repeat("x", 64<<10))
		return parse[offsetList](f.want(200, "GET /streams/small/offsets", "").body).Items[0].Earliest > 0
	})
	f.node.Restart() // the leader has remembered the sum
	again := f.callerAt(f.node.HTTP())
	var r reply
	eventually(t, "its segment to be deleted", func() bool {
		r = again.try(add, "", "Idempotency-Key", "a")
		return r.status != http.StatusOK
	})
	if r.status != http.StatusGone || !strings.Contains(r.body, "was applied") || strings.Contains(r.body, "send it again") {
		t.Errorf("the repeat: %+v", r)
	}
	if r := again.want(200, "GET /caches/small/keys/n", ""); r.body != "2" {
		t.Errorf("the counter is %s", r.body)
	}
}
