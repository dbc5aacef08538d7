// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func TestBadRequests(t *testing.T) { simulate(t, testBadRequests) }

func testBadRequests(t *testing.T) {
	log := must(os.Create(filepath.Join(t.TempDir(), "log")))
	t.Cleanup(func() { log.Close() })
	f := start(t, Config{Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))})
	const get = "GET /streams/s/records?"
	for status, requests := range map[int][]string{
		400: {
			post + "?key=", post + "?key=%zz", post + "?key=a;b", post + "?key=a&key=b", post + "?header=x",
			get + "from=soon", get + "from=3", get + "from=mp1_x", get + "shard=9", get + "pattern=%23/a",
			get + "from=latest&last=1", get + "access_token=" + f.credential, "GET /streams/a%2Fb/records",
			"PUT /caches/c/keys/k?ttl=0s", "GET /caches/c/keys?cursor=k", "GET /caches/c/keys?key=a&prefix=a",
			"POST /queues/q/groups/g/receive?wait=2m", "POST /queues/q/groups/%20/receive",
		},
		404: {"POST /streams/none/records", "GET /streams/none/records", "GET /caches/none/keys/k", "POST /queues/none/groups/g/receive"},
		405: {"DELETE /caches/c/keys"},
		413: {post + "?key=" + strings.Repeat("k", 4097)},
		422: {post + "?kye=k", post + "?ttl=5", post + "?priority=256", get + "limit=0", get + "api_key=" + f.credential, "GET /caches/c/key"},
	} {
		for _, request := range requests {
			r := f.want(status, request, "")
			if r.header.Get("Content-Type") != control.ProblemType || parse[control.ProblemDocument](r.body).RequestID == "" || strings.Contains(r.body, f.credential) {
				t.Errorf("%.80s: %+v", request, r)
			}
		}
	}
	f.want(400, get+"access_token="+f.credential, "", "Accept", eventsType)
	f.want(422, get+"x=1", "", "Accept", eventsType)
	f.want(400, post, "", "Idempotency-Key", "")
	f.want(400, post+"?key=k", "v", "If-Match", `"99"`)
	f.want(406, "GET /caches/c/keys/k", "", "Accept", eventsType)
	f.want(415, post, "x", "Content-Encoding", "zstd")
	f.want(400, "POST /queues/q/groups/g/receive", `{"max": 10}`)
	f.want(413, post, strings.Repeat("{\"value\":1}\n", 10001), "Content-Type", ndjsonType)
	if logged := string(must(os.ReadFile(log.Name()))); !strings.Contains(logged, "status=400") || strings.Contains(logged, f.credential) {
		t.Errorf("the log is empty or has the API key:\n%s", logged)
	}
}

func TestOversizedBody(t *testing.T) { simulate(t, testOversizedBody) }

func testOversizedBody(t *testing.T) {
	f := start(t, Config{})
	for _, rest := range []string{
		fmt.Sprintf("Content-Length: %d\r\n\r\n", maxBody+1), // the body is never sent
		fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n", maxBody+1, strings.Repeat("x", maxBody+1)),
	} {
		conn := must(f.dial(t.Context(), "tcp", strings.TrimPrefix(f.node.HTTP(), "http://")))
		conn.SetDeadline(time.Now().Add(defaultStallTimeout - time.Second))
		io.WriteString(conn, "POST "+namespace+"/streams/s/records HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer "+f.credential+"\r\n"+rest)
		if status, err := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(status, " 413 ") {
			t.Errorf("%.30q: %q, %v", rest, status, err)
		}
		conn.Close()
	}
	eventually(t, "the memory to be released", func() bool { return f.gateway.bodies.TryAcquire(DefaultBodyMemory) })
}

func TestPoolIsSharedAndBounded(t *testing.T) { simulate(t, testPoolIsSharedAndBounded) }

func testPoolIsSharedAndBounded(t *testing.T) {
	f := start(t, Config{MaxClients: 2})
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() { f.want(200, post, "v") })
	}
	wg.Wait()
	for i := range 25 { // the control plane throttles after 20
		f.as(fmt.Sprint("mgk_wrong", i)).want(401, post, "v")
	}
	f.as("a.b.c").want(401, post, "v")
	f.as("").want(401, post, "v")
	if n := f.gateway.pool.size(); n != 1 {
		t.Errorf("%d clients for one valid credential", n)
	}
	kept, closed := f.tail("/streams/s/records"), f.key("second", "subscribe:default/s").tail("/streams/s/records")
	third := f.key("third", "publish:default/s")
	third.want(429, post, "v")
	closed.Close()
	eventually(t, "a free client", func() bool { return third.try(post, "v").status == http.StatusOK })
	kept.want(eventMessage)
}

func TestClientIsReplacedAfterManyLogs(t *testing.T) {
	simulate(t, testClientIsReplacedAfterManyLogs)
}

func testClientIsReplacedAfterManyLogs(t *testing.T) {
	f := start(t, Config{})
	for i := range maxLogs {
		f.want(404, fmt.Sprintf("GET /caches/c%d/keys/k", i), "")
	}
	eventually(t, "the client to close", func() bool { return f.gateway.pool.size() == 0 })
	f.want(200, post, "v")
}

func TestReaderLimit(t *testing.T) { simulate(t, testReaderLimit) }

func testReaderLimit(t *testing.T) {
	f := start(t, Config{MaxReaders: 1})
	tail := f.tail("/streams/s/records")
	f.want(429, "POST /queues/q/groups/g/receive", "")
	f.want(200, post, "v")
	if r := f.want(200, "GET /streams/s/records", "", "Accept", eventsType, "Last-Event-ID", tail.id); !strings.HasPrefix(r.body, "event: end\nid: "+tail.id) {
		t.Errorf("a refused resume got %q", r.body)
	}
	tail.Close()
	eventually(t, "a free reader", func() bool { return f.try("GET /caches/c/keys", "").status == http.StatusOK })
}

func TestRevocationEndsPooledClients(t *testing.T) { simulate(t, testRevocationEndsPooledClients) }

func testRevocationEndsPooledClients(t *testing.T) {
	f := start(t, Config{})
	const grant = "publish,subscribe,read:*"
	reader, writer := f.key("reader", grant), f.key("writer", grant)
	writer.want(200, post, "v")
	plane := must(control.NewClient(control.ClientConfig{Address: f.node.HTTP(), APIKey: reader.credential, Dial: f.dial}))
	defer plane.Close()
	byToken := f.as(must(plane.Exchange(t.Context())).Token)
	tails := []*events{reader.tail("/streams/s/records"), reader.tail("/caches/c/keys"), byToken.tail("/streams/s/records")}
	for _, name := range []string{"writer", "reader"} {
		must(0, f.control.Tenancy().Keys("default").Delete(t.Context(), name, 0))
	}
	for _, tail := range tails {
		if end := tail.want(eventEnd); !strings.Contains(end, `"unauthenticated"`) {
			t.Errorf("the tail ended with %s", end)
		}
	}
	eventually(t, "a refusal", func() bool { return writer.try(post, "v").status == http.StatusUnauthorized })
	eventually(t, "the clients to close", func() bool { return f.gateway.pool.size() == 0 })
}

func TestCloseEndsTailsAndPolls(t *testing.T) { simulate(t, testCloseEndsTailsAndPolls) }

func testCloseEndsTailsAndPolls(t *testing.T) {
	f := start(t, Config{closeGrace: patience / 2}) // shorter than the poll
	other := f.callerAt(f.node.HTTP())
	f.want(200, push, "job")
	f.receive("")
	tail := f.tail("/streams/s/records")
	var poll sync.WaitGroup
	poll.Go(func() { f.want(503, "POST /queues/q/groups/g/receive?wait=60s", "") })
	eventually(t, "the poll", func() bool { return len(f.gateway.readers) == 3 })
	f.gateway.Close()
	poll.Wait()
	if end := tail.want(eventEnd); !strings.Contains(end, `"shutting_down"`) {
		t.Errorf("the tail ended with %s", end)
	}
	if _, err := io.ReadAll(tail.lines); err != nil {
		t.Errorf("the response is incomplete: %v", err)
	}
	f.want(503, post, "v")
	f.node.Restart()
	other.want(200, post, "missed")
	other.tail("/streams/s/records", "Last-Event-ID", tail.id).want(eventMessage)
	if len(other.receive("")) != 1 {
		t.Error("the unsettled message was not redelivered")
	}
}

func TestDocumentsCoverBothAPIs(t *testing.T) { simulate(t, testDocumentsCoverBothAPIs) }

func testDocumentsCoverBothAPIs(t *testing.T) {
	f := start(t, Config{})
	f.base = f.node.HTTP()
	document, page := f.want(200, "GET /openapi.json", "").body, f.want(200, "GET /docs", "").body
	api := parse[struct {
		Paths map[string]map[string]struct{ OperationID string }
	}](document)
	ids := map[string]bool{}
	for path, methods := range api.Paths {
		for _, op := range methods {
			if ids[op.OperationID] || !strings.Contains(page, `id="`+op.OperationID+`"`) {
				t.Errorf("%s of %s is repeated or not on the page", op.OperationID, path)
			}
			ids[op.OperationID] = true
		}
	}
	if !ids["list-groups"] || !ids["publish-records"] {
		t.Errorf("operations: %v", ids)
	}
	for _, ref := range regexp.MustCompile(`#/components/schemas/(\w+)`).FindAllStringSubmatch(document, -1) {
		if !strings.Contains(page, `<h3 id="`+ref[1]+`"`) {
			t.Errorf("schema %s is missing", ref[1])
		}
	}
}

func TestTokenExpiryEndsTailsAndClaims(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for a token to expire")
	}
	simulate(t, testTokenExpiryEndsTailsAndClaims)
}

func testTokenExpiryEndsTailsAndClaims(t *testing.T) {
	f := start(t, Config{})
	f.want(200, push, "job")
	brief := f.as(f.node.Token("default", 20*time.Second, token.FullGrant()))
	m := brief.receive("")[0]
	if end := brief.tail("/streams/s/records").want(eventEnd); !strings.Contains(end, `"unauthenticated"`) {
		t.Errorf("the tail ended with %s", end)
	}
	brief.want(401, post, "v")
	f.want(409, m.do("ack"), "")
	f.want(204, f.receive("")[0].do("ack"), "")
}
