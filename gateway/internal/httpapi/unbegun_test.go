// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// deadLetters returns the number of group g's dead letters.
func (f *fixture) deadLetters() uint64 {
	return parse[groupDepth](f.want(200, "GET /queues/q/groups/g/depth", "").body).Dead
}

// brokenWriter is the connection of a caller that has stopped reading.
type brokenWriter struct{ http.ResponseWriter }

func (brokenWriter) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

func TestUnsentResponseUsesNoAttempt(t *testing.T) { simulate(t, testUnsentResponseUsesNoAttempt) }

func testUnsentResponseUsesNoAttempt(t *testing.T) {
	f := startWithGroup(t, Config{})
	f.want(200, push, "job")
	req := httptest.NewRequestWithContext(t.Context(), http.MethodPost, f.base+"/queues/q/groups/g/receive", nil)
	req.Header.Set("Authorization", "Bearer "+f.credential)
	f.gateway.Handler(http.NotFoundHandler()).ServeHTTP(brokenWriter{httptest.NewRecorder()}, req)
	if got := f.receive("wait=20s"); len(got) != 1 || got[0].Attempt != 1 {
		t.Errorf("the next receive returned %+v", got)
	}
}

func TestRetryReleasesTheMessagesOfALostResponse(t *testing.T) {
	simulate(t, testRetryReleasesTheMessagesOfALostResponse)
}

func testRetryReleasesTheMessagesOfALostResponse(t *testing.T) {
	const key = "retry_key=0123456789abcdef&retry="
	f := startWithGroup(t, Config{})
	f.want(200, push, "job")
	lost := f.receive(key + "1")
	got := f.receive(key + "2")
	if len(lost) != 1 || len(got) != 1 || got[0].Attempt != 1 {
		t.Fatalf("got %+v, and then %+v", lost, got)
	}
	f.want(409, lost[0].do("ack"), "")

	// Neither a late copy nor another worker may take the message away.
	f.want(409, "POST /queues/q/groups/g/receive?wait=1s&"+key+"1", "")
	for _, query := range []string{key + "2", "retry_key=fedcba9876543210&retry=3", "retry=3"} {
		if other := f.receive("wait=1s&" + query); len(other) > 0 {
			t.Errorf("%s returned %+v", query, other)
		}
	}
	f.key("producer", "publish:default/q").want(403, "POST /queues/q/groups/g/receive?"+key+"3", "")
	f.want(204, got[0].do("ack"), "")
}

func TestWorkerThatFetchesAheadWithoutAWindowIsRefused(t *testing.T) {
	simulate(t, testWorkerThatFetchesAheadWithoutAWindowIsRefused)
}

func testWorkerThatFetchesAheadWithoutAWindowIsRefused(t *testing.T) {
	f := startWithJobs(t, 2, 2)
	for _, query := range []string{"concurrency=1", "concurrency=1&worker_key=0123456789abcdef"} {
		refusal := f.want(400, "POST /queues/q/groups/g/receive?max=2&"+query, "").body
		if !strings.Contains(refusal, "upgrade the client") || strings.Contains(refusal, "query.") {
			t.Errorf("%s: %s", query, refusal)
		}
	}
	if got := f.receive("max=2"); len(got) != 2 || got[0].Attempt != 1 {
		t.Errorf("the next receive returned %+v", got)
	}
}
