// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"

	"margay.dev/client"
	"margay.dev/wire/control"
)

const post = "POST /streams/s/records"

// numbered returns NDJSON with the values from first up to end, each with its own key.
func numbered(first, end int) string {
	var b strings.Builder
	for i := first; i < end; i++ {
		fmt.Fprintf(&b, `{"key":"d/%d/t","value":%d}`+"\n", i, i)
	}
	return b.String()
}

func TestPagesAndFilters(t *testing.T) { simulate(t, testPagesAndFilters) }

func testPagesAndFilters(t *testing.T) {
	f := start(t, Config{})
	f.want(200, post, numbered(0, 50), "Content-Type", ndjsonType)
	seen := map[string]int{}
	for page := (recordPage{More: true}); page.More; {
		page = parse[recordPage](f.want(200, "GET /streams/s/records?limit=7&from="+page.Position, "").body)
		for _, r := range page.Items {
			seen[*r.Value]++
		}
	}
	for i := range 50 {
		if n := seen[fmt.Sprint(i)]; n != 1 {
			t.Errorf("record %d was read %d times", i, n)
		}
	}
	end := parse[offsetList](f.want(200, "GET /streams/s/offsets", "").body).Items[1].Latest
	for query, want := range map[string]int{
		"key=d/1/t&key=d/2/t": 2, "prefix=d/1": 11, "pattern=d/+/t": 50, "pattern=d/7/%23": 1, "key=none": 0,
		"from=2020-01-01T00:00:00+01:00": 50,
		"last=3":                         6, "last=3&shard=1": 3, "last=999": 50, "from=latest": 0, "from=-1h": 50, "from=2&shard=1": int(end) - 2,
	} {
		if got := f.records(query); len(got) != want {
			t.Errorf("%s: %d records, want %d", query, len(got), want)
		}
	}
	must(f.node.Connect().Trim(t.Context(), "s", client.TrimBeforeOffset(1, 5)))
	f.want(410, "GET /streams/s/records?from=2&shard=1", "")
	if got := f.records("from=2&shard=1&skip_lost=true")[0]; got.Gap == nil || *got.Gap != (gap{2, 5, "retention"}) {
		t.Errorf("after a trim: %+v", got)
	}
}

func TestPublishToRecreatedStream(t *testing.T) { simulate(t, testPublishToRecreatedStream) }

func testPublishToRecreatedStream(t *testing.T) {
	f := start(t, Config{})
	f.want(200, post, "old")
	tail := f.tail("/streams/s/records")
	f.operator().want(204, "DELETE /streams/s", "")
	if end := tail.want(eventEnd); !strings.Contains(end, `"fatal"`) {
		t.Errorf("the tail ended with %s", end)
	}
	f.create("stream")
	f.want(200, post, "")
	if got := f.records(""); len(got) != 1 || got[0].Value == nil {
		t.Errorf("read %+v, want one empty value", got)
	}
}

func TestIdempotencyAcrossGatewaysAndRestart(t *testing.T) {
	simulate(t, testIdempotencyAcrossGatewaysAndRestart)
}

func testIdempotencyAcrossGatewaysAndRestart(t *testing.T) {
	f := start(t, Config{})
	other := f.another((*httptest.Server).Start)
	lines := numbered(0, 20) + `{"value":"no key"}`
	first := parse[ack](f.want(200, post, "v", "Idempotency-Key", "one").body)
	f.want(200, post, numbered(0, 8), "Idempotency-Key", "many", "Content-Type", ndjsonType) // an interrupted batch
	repeat := func(c caller, duplicates int) {
		if got := parse[ack](c.want(200, post, "v", "Idempotency-Key", "one").body); first.Duplicate || got != (ack{Shard: first.Shard, Offset: first.Offset, Duplicate: true}) {
			t.Errorf("got %+v after %+v", got, first)
		}
		if got := parse[batchAck](c.want(200, post, lines, "Idempotency-Key", "many", "Content-Type", ndjsonType).body); got.Count != 21 || got.Duplicates != duplicates {
			t.Errorf("got %+v, want %d duplicates", got, duplicates)
		}
	}
	repeat(other, 8)
	f.node.Restart()
	repeat(f.callerAt(f.node.HTTP()), 21)
	for i := range 5 {
		f.want(200, fmt.Sprint(post, "?key=", i), "v", "Idempotency-Key", "one")
	}
	if got := f.records(""); len(got) != 27 {
		t.Errorf("%d records are stored, want 27", len(got))
	}
}

func TestFailedBatchReportsItsLines(t *testing.T) { simulate(t, testFailedBatchReportsItsLines) }

func testFailedBatchReportsItsLines(t *testing.T) {
	f := start(t, Config{})
	r := f.want(400, post, numbered(0, 3)+"\n{oops\n"+numbered(3, 6), "Content-Type", ndjsonType)
	if !strings.Contains(r.body, "line 5:") || len(f.records("")) > 0 {
		t.Errorf("a malformed batch was stored, or its line is wrong: %s", r.body)
	}
	device := f.key("device", "publish:default/s:d/1/#")
	doc := parse[control.ProblemDocument](device.want(403, post, numbered(0, 3), "Content-Type", ndjsonType, "Idempotency-Key", "k").body)
	if doc.Class != "unknown" || len(doc.Errors) != 2 || doc.Errors[1].Path != "line 3" || len(f.records("")) != 1 {
		t.Errorf("a partly stored batch: %+v", doc)
	}
	device.want(403, post, numbered(2, 9), "Content-Type", ndjsonType)
	device.want(403, post+"?key=d/2/t", "v")
	device.want(200, post+"?key=d/1/t", "v")
	device.want(403, "GET /streams/s/records", "")
}

func TestTailKeepsDataInsideEvents(t *testing.T) { simulate(t, testTailKeepsDataInsideEvents) }

func testTailKeepsDataInsideEvents(t *testing.T) {
	f := start(t, Config{})
	tail := f.tail("/streams/s/records")
	const text = "<script>\r\n\nevent: end\ndata: x\n\n\x00\u2028"
	f.want(200, post+"?key=%FF%0A&header=h:%0D%0A:", text, "Content-Type", "text/html")
	data := tail.want(eventMessage)
	f.want(200, post, data, "Content-Type", ndjsonType) // what was read can be published
	for _, data := range []string{data, tail.want(eventMessage)} {
		if r := parse[Record](data); *r.Value != text || *r.Key != "/wo=" || r.KeyEncoding != "base64" || r.Headers[0].Value != "\r\n:" {
			t.Errorf("got %s", data)
		}
	}
	must(f.node.Connect().Publisher("s").Publish(t.Context(), client.Record{Timestamp: time.Now().AddDate(9000, 0, 0)}))
	if r := parse[Record](tail.want(eventMessage)); r.Value != nil || !r.Timestamp.IsZero() {
		t.Errorf("a tombstone with a far timestamp: %+v", r)
	}
}

func TestTailOutlivesServerTimeouts(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the timeouts")
	}
	for name, listen := range map[string]func(*httptest.Server){"http1": (*httptest.Server).Start, "http2": (*httptest.Server).StartTLS} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				f := start(t, Config{KeepAlive: 50 * time.Millisecond})
				const timeout = 3 * time.Second
				tail := f.another(func(s *httptest.Server) {
					s.EnableHTTP2, s.Config.ReadTimeout, s.Config.WriteTimeout = true, timeout, timeout
					listen(s)
				}).tail("/streams/s/records")
				eventually(t, "a keepalive", func() bool { _, comment := tail.line(); return comment == "keepalive" })
				time.Sleep(timeout)
				f.want(200, post, "late")
				tail.want(eventMessage)
			})
		})
	}
}

func TestTailOutlivesItsHandlerUntilDisconnect(t *testing.T) {
	simulate(t, testTailOutlivesItsHandlerUntilDisconnect)
}

func testTailOutlivesItsHandlerUntilDisconnect(t *testing.T) {
	f := start(t, Config{KeepAlive: time.Hour})
	var returned atomic.Bool
	tail := f.another(func(s *httptest.Server) {
		h := s.Config.Handler
		s.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			h.ServeHTTP(w, r)
			returned.Store(true)
		})
		s.StartTLS()
	}).tail("/streams/s/records")
	eventually(t, "the handler to return", returned.Load)
	f.want(200, post, "v")
	tail.want(eventMessage)

	f.tail("/streams/s/records").Close()
	f.tail("/caches/c/keys").Close()
	eventually(t, "the readers to end", func() bool { return len(f.gateway.readers) == 0 })
	root := f.operator()
	root.base = f.node.HTTP()
	if want := `requests_total{operation="read-records",status="200"} 1`; !strings.Contains(root.want(200, "GET /metrics", "").body, want) {
		t.Errorf("the metrics lack %s", want)
	}
}

func TestWebSocket(t *testing.T) { simulate(t, testWebSocket) }

func testWebSocket(t *testing.T) {
	f := start(t, Config{Origins: []string{"https://app.example"}, KeepAlive: 10 * time.Millisecond})
	f.want(200, post, "v")
	url := f.base + "/streams/s/records?from=earliest&access_token=" + f.operator().credential
	for origin, want := range map[string]int{"": 101, f.node.HTTP(): 101, "https://app.example": 101, "http://app.example": 403, "null": 403} {
		//nolint:bodyclose // the library closes it
		conn, resp, err := websocket.Dial(t.Context(), url, &websocket.DialOptions{HTTPClient: f.http, HTTPHeader: http.Header{"Origin": {origin}}})
		if resp == nil || resp.StatusCode != want {
			t.Fatalf("origin %q: %v, want status %d", origin, err, want)
		}
		if err != nil {
			continue
		}
		for _, part := range []string{`{"event":"ready","id":"mp1_`, `"value":"v"`} {
			if _, got, err := conn.Read(t.Context()); !strings.Contains(string(got), part) {
				t.Errorf("got %s, %v; want %s", got, err, part)
			}
		}
		conn.CloseNow()
	}
	eventually(t, "the readers to end", func() bool { return len(f.gateway.readers) == 0 })
	for origin, want := range map[string]string{"https://app.example": "https://app.example", "https://other.example": ""} {
		if got := f.want(204, "OPTIONS /caches/c/keys/k", "", "Origin", origin).header.Get("Access-Control-Allow-Origin"); got != want {
			t.Errorf("preflight from %s allows %q", origin, got)
		}
	}
}

func TestStalledReaderIsDroppedAlone(t *testing.T) {
	if testing.Short() {
		t.Skip("fills socket buffers and waits for a timeout")
	}
	simulate(t, testStalledReaderIsDroppedAlone)
}

func testStalledReaderIsDroppedAlone(t *testing.T) {
	f := start(t, Config{StallTimeout: 5 * time.Second})
	stalled, healthy := f.tail("/streams/s/records"), f.tail("/streams/s/records")
	const n = 100
	for range n {
		f.want(200, post+"?key=k", strings.Repeat("x", 256<<10))
		healthy.want(eventMessage)
	}
	eventually(t, "the stalled reader to end", func() bool { return len(f.gateway.readers) == 1 })
	root := f.operator()
	root.base = f.node.HTTP()
	if !strings.Contains(root.want(200, "GET /metrics", "").body, "margay_gateway_stalled_readers_total 1") {
		t.Error("the stalled reader was not counted")
	}
	resumed := f.tail("/streams/s/records", "Last-Event-ID", stalled.id)
	for i := range uint64(n) {
		if r := parse[Record](resumed.want(eventMessage)); r.Offset != i {
			t.Fatalf("resumed at offset %d, want %d", r.Offset, i)
		}
	}
}
