// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"margay.dev/wire/control"
)

const secret = "00112233445566778899aabbccddeeff"

// sequenced sends NDJSON as the producer with the secret.
func (c caller) sequenced(status int, query, body string) reply {
	c.t.Helper()
	return c.want(status, "POST /streams/s/records?"+query, body, "Content-Type", ndjsonType, "Idempotency-Key", secret)
}

func keyedLines(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, `{"key":"k%d","value":"v"}`+"\n", i)
	}
	return b.String()
}

func TestSequencedWritesAreStoredOnce(t *testing.T) {
	simulate(t, testSequencedWritesAreStoredOnce)
}

func testSequencedWritesAreStoredOnce(t *testing.T) {
	f := start(t, Config{})
	write := func(c caller) string {
		put := c.want(204, "PUT /caches/c/keys/k?sequence=5", "v", "Idempotency-Key", secret, "If-None-Match", "*")
		return c.sequenced(200, "sequence=1", keyedLines(10)).body +
			c.sequenced(200, "sequence=2,3&each=true", `{"value":"a"}`+"\n"+`{"value":"b"}`).body +
			c.want(200, "POST /streams/s/records?sequence=4", "c", "Idempotency-Key", secret).body +
			c.want(200, "POST /caches/c/increment?key=n&sequence=6", "", "Idempotency-Key", secret).body +
			put.header.Get("ETag")
	}
	first := write(f.caller)
	want := strings.NewReplacer(`"duplicates":0`, `"duplicates":10`, `"duplicate":false`, `"duplicate":true`).Replace(first)
	if got := write(f.another((*httptest.Server).Start)); got != want || got == first {
		t.Errorf("another gateway returned\n%s after\n%s", got, first)
	}
	f.node.Restart()
	again := f.callerAt(f.node.HTTP())
	if got := write(again); got != want {
		t.Errorf("after a restart: got\n%s after\n%s", got, first)
	}
	if got := again.records("from=earliest"); len(got) != 13 {
		t.Errorf("%d records are stored, want 13", len(got))
	}
}

func TestBadLineFailsAlone(t *testing.T) { simulate(t, testBadLineFailsAlone) }

func testBadLineFailsAlone(t *testing.T) {
	f := start(t, Config{})
	body := `{"value":"a","key":"ok/1"}` + "\n{\n" + `{"value":"b","key":"secret"}` + "\n" +
		`{"value":"c","key":"ok/2","if_version":9}` + "\n" + `{"value":"d","key":"ok/3"}`
	r := f.key("narrow", "publish:default/s:ok/#").sequenced(http.StatusMultiStatus, "sequence=1,2,3,4,5&each=true", body)
	var got []int
	for _, o := range parse[outcomes](r.body).Results {
		if got = append(got, 200); o.Error != nil {
			got[len(got)-1] = o.Error.Status
		}
	}
	if fmt.Sprint(got) != "[200 400 403 409 200]" || len(f.records("from=earliest")) != 2 {
		t.Errorf("statuses %v: %s", got, r.body)
	}
}

func TestSequencedWriteToAFullLogIsRefusedAsSuch(t *testing.T) {
	simulate(t, testSequencedWriteToAFullLogIsRefusedAsSuch)
}

func testSequencedWriteToAFullLogIsRefusedAsSuch(t *testing.T) {
	f := start(t, Config{})
	f.operator().want(200, "PUT /logs/s/quota", `{"stored_bytes":1}`, "Content-Type", jsonType)
	var r reply
	sequence := 0
	push := func() bool {
		sequence++
		r = f.try(fmt.Sprint("POST /streams/s/records?sequence=", sequence), "v", "Idempotency-Key", secret)
		return r.status == http.StatusOK
	}
	eventually(t, "the quota to apply", func() bool { return !push() })
	// The broker's own text shows that the gateway did not wait for its delivery timeout.
	if p := parse[control.ProblemDocument](r.body); p.Code != "storage_full" || p.Class != "refused" || strings.Contains(p.Detail, "timeout") {
		t.Errorf("the refusal: %s", r.body)
	}
	f.operator().want(200, "PUT /logs/s/quota", `{}`, "Content-Type", jsonType)
	eventually(t, "writes to resume", push)
}

func TestMalformedSequencesAreRefused(t *testing.T) {
	simulate(t, testMalformedSequencesAreRefused)
}

func testMalformedSequencesAreRefused(t *testing.T) {
	f := start(t, Config{})
	for _, query := range []string{
		"sequence=0", "sequence=", "sequence=x", "sequence=1,2", "sequence=2,1&each=true", "sequence=1,129&each=true",
		"sequence=1&each=true", "each=true", "shards=2", "sequence=1&doubt=-1s",
	} {
		if r := f.try("POST /streams/s/records?"+query, keyedLines(2), "Content-Type", ndjsonType, "Idempotency-Key", secret); r.status/100 != 4 {
			t.Errorf("%s: %+v", query, r)
		}
	}
	f.want(400, "POST /streams/s/records?sequence=1", "v", "Idempotency-Key", "guessable")
	f.want(400, "POST /streams/s/records?sequence=1", "v")
	if got := f.records("from=earliest"); len(got) != 0 {
		t.Errorf("%d records are stored", len(got))
	}
}

func TestSequencedRetryKeepsItsShards(t *testing.T) {
	simulate(t, testSequencedRetryKeepsItsShards)
}

func testSequencedRetryKeepsItsShards(t *testing.T) {
	f := start(t, Config{})
	f.sequenced(200, "sequence=1", keyedLines(20))
	f.grow(5)
	other := f.another((*httptest.Server).Start)
	for _, query := range []string{"sequence=1&doubt=1s", "sequence=1"} { // the second is a proxy's repeat
		if r := other.sequenced(200, query, keyedLines(20)); parse[batchAck](r.body).Duplicates != 20 {
			t.Errorf("%s: %s", query, r.body)
		}
	}
	if r := other.sequenced(409, "sequence=2", keyedLines(20)); r.header.Get("Margay-Shards") != "5" {
		t.Errorf("a new write by the old count: %+v", r)
	}
	other.sequenced(200, "sequence=2&shards=5", keyedLines(20))
	got, shards := other.records("from=earliest"), map[uint32]bool{}
	for _, r := range got {
		shards[r.Shard] = true
	}
	if len(got) != 40 || len(shards) <= 2 {
		t.Errorf("%d records in %d shards, want 40 in more than 2", len(got), len(shards))
	}
}
