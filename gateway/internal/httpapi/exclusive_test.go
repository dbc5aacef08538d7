// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

const exclusiveTail = "/streams/s/records?durable=d&exclusive=true&from=earliest"

// hold opens an exclusive tail, and returns it with the request that commits its latest event.
func (c caller) hold(headers ...string) (tail *events, commit func() string) {
	c.t.Helper()
	tail = c.tail(exclusiveTail, headers...)
	holder := parse[readyData](tail.ready).Holder
	return tail, func() string { return commitAt + tail.id + "&holder=" + holder }
}

func (e *events) wantValue(value string) {
	e.t.Helper()
	if r := parse[Record](e.want(eventMessage)); *r.Value != value {
		e.t.Fatalf("got %s, want %s", *r.Value, value)
	}
}

func TestExclusiveTailsExcludeEachOther(t *testing.T) {
	simulate(t, testExclusiveTailsExcludeEachOther)
}

func testExclusiveTailsExcludeEachOther(t *testing.T) {
	f := start(t, Config{})
	for _, value := range []string{"a", "b"} {
		f.want(200, post+"?key=k", value)
	}
	first, commitFirst := f.hold()
	first.wantValue("a")
	afterA := commitFirst()
	first.wantValue("b")
	f.want(204, afterA, "") // the tail is further, and continues
	f.want(200, post+"?key=k", "c")
	first.wantValue("c")

	other := f.another((*httptest.Server).Start)
	second, commitSecond := other.hold()
	if r := f.want(409, commitFirst(), ""); !strings.Contains(r.body, "taken_over") {
		t.Errorf("the first reader's commit: %s", r.body)
	}
	if end := first.want(eventEnd); !strings.Contains(end, "taken_over") {
		t.Errorf("the first tail ended with %s", end)
	}
	eventually(t, "the first tail to close", func() bool { return len(f.gateway.readers) == 0 })
	if r := f.want(409, commitFirst(), ""); !strings.Contains(r.body, "taken_over") {
		t.Errorf("the first reader's late commit: %s", r.body)
	}
	second.wantValue("b")
	f.want(409, commitSecond(), "")
	other.as(f.operator().credential).want(409, commitSecond(), "")
	other.want(409, strings.Replace(commitSecond(), "/d/", "/e/", 1), "")
	other.want(400, strings.Replace(commitSecond(), "mp1_", "mp1_x", 1), "")
	other.want(204, commitSecond(), "")
	if got := f.records("durable=d"); len(got) != 1 || *got[0].Value != "c" {
		t.Errorf("after the commits: %+v", got)
	}
}

// The caller commits each of some small records, while the tail is blocked in a write of the large ones.
func TestTailThatIsFarBehindCommitsAndHearsOfATakeover(t *testing.T) {
	if testing.Short() {
		t.Skip("writes 40 MiB")
	}
	simulate(t, testTailThatIsFarBehindCommitsAndHearsOfATakeover)
}

func testTailThatIsFarBehindCommitsAndHearsOfATakeover(t *testing.T) {
	f := start(t, Config{StallTimeout: 10 * time.Second, holderLinger: time.Millisecond})
	const records = 80 // the large ones exceed 32 MiB
	for _, value := range []string{"small", strings.Repeat("v", 512<<10)} {
		for range records {
			f.want(200, post+"?key=k", value)
		}
	}
	first, commit := f.hold()
	for range records {
		first.wantValue("small")
		time.Sleep(20 * time.Millisecond)
		f.want(204, commit(), "")
	}
	f.hold()
	eventually(t, "the tails to stall", func() bool { return len(f.gateway.readers) == 0 })
	if r := f.want(409, commit(), ""); !strings.Contains(r.body, "taken_over") {
		t.Errorf("the first reader's late commit: %s", r.body)
	}
}

func TestExclusiveTailResumesWithoutCommitting(t *testing.T) {
	simulate(t, testExclusiveTailResumesWithoutCommitting)
}

func testExclusiveTailResumesWithoutCommitting(t *testing.T) {
	f := start(t, Config{holderLinger: time.Millisecond})
	for _, value := range []string{"a", "b"} {
		f.want(200, post+"?key=k", value)
	}
	first, commit := f.hold()
	first.wantValue("a")
	first.Close()
	eventually(t, "the tail to close", func() bool { return len(f.gateway.readers) == 0 })
	if r := f.want(409, commit(), ""); !strings.Contains(r.body, "no_longer_owner") {
		t.Errorf("a commit after the tail: %s", r.body)
	}
	second, _ := f.hold("Last-Event-ID", first.id)
	second.wantValue("b")
	if got := f.records("durable=d"); len(got) != 2 {
		t.Errorf("the cursor has moved: %+v", got)
	}
	f.want(400, "GET "+exclusiveTail, "")
	f.want(400, "GET /streams/s/records?exclusive=true", "", "Accept", eventsType)
	f.want(400, commitAt+first.id+"&holder=", "")
}

func TestLastCommitMayFollowTheDisconnection(t *testing.T) {
	simulate(t, testLastCommitMayFollowTheDisconnection)
}

func testLastCommitMayFollowTheDisconnection(t *testing.T) {
	f := start(t, Config{holderLinger: time.Hour})
	f.want(200, post, "a")
	tail, commit := f.hold()
	tail.wantValue("a")
	tail.Close()
	eventually(t, "the gateway to notice", func() bool {
		return strings.Contains(f.metrics(), `margay_gateway_requests_total{operation="read-records",status="200"} 1`)
	})
	f.want(204, commit(), "")
	if got := f.records("durable=d"); len(got) > 0 {
		t.Errorf("after the commit: %+v", got)
	}
}

func (f *fixture) metrics() string {
	root := f.operator()
	root.base = f.node.HTTP()
	return root.want(200, "GET /metrics", "").body
}
