// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
)

func (f *fixture) patch(path, settings string) {
	f.t.Helper()
	f.operator().want(200, "PATCH "+path, settings, "Content-Type", "application/merge-patch+json")
}

func (f *fixture) grow(shards int) {
	f.t.Helper()
	f.patch("/streams/s", fmt.Sprintf(`{"shards":%d,"move_keys":true}`, shards))
}

func TestIdempotencyKeyOutlastsAddedShards(t *testing.T) {
	simulate(t, testIdempotencyKeyOutlastsAddedShards)
}

func testIdempotencyKeyOutlastsAddedShards(t *testing.T) {
	f := start(t, Config{})
	f.patch("/streams/s", `{"dedup_window":"1h"}`)
	firsts := map[int]string{}
	for round, shards := range []int{2, 3, 8} {
		if round > 0 {
			f.grow(shards)
		}
		c := f.another((*httptest.Server).Start)
		for i := range 20 * (round + 1) {
			request := "POST /streams/s/records" + strings.Repeat(fmt.Sprint("?key=k", i), i%2)
			got := c.want(200, request, "v", "Idempotency-Key", fmt.Sprint("id", i)).body
			if first, repeated := firsts[i]; !repeated {
				firsts[i] = got
			} else if got != strings.Replace(first, "false", "true", 1) {
				t.Errorf("with %d shards, publish %d returned %s after %s", shards, i, got, first)
			}
		}
	}
	if got := f.records("from=earliest"); len(got) != 60 {
		t.Errorf("%d records are stored, want 60", len(got))
	}
}

func TestFullDedupTableRefusesByName(t *testing.T) { simulate(t, testFullDedupTableRefusesByName) }

func testFullDedupTableRefusesByName(t *testing.T) {
	f := start(t, Config{})
	f.operator().want(201, "POST /queues", `{"name":"ids","dedup_window":"24h","max_dedup_ids":3}`, "Content-Type", jsonType)
	f.operator().want(422, "POST /queues", `{"name":"ids2","max_dedup_ids":8000001}`, "Content-Type", jsonType)
	const push = "POST /queues/ids/messages"
	const line = `{"value":"v"}` + "\n"
	f.operator().want(201, "POST /queues", `{"name":"partly","dedup_window":"24h","max_dedup_ids":3}`, "Content-Type", jsonType)
	// A table that is not full takes one whole batch, of up to 256 ids.
	f.want(200, "POST /queues/partly/messages", "v", "Idempotency-Key", "first")
	f.want(409, "POST /queues/partly/messages", strings.Repeat(line, 257), "Content-Type", ndjsonType, "Idempotency-Key", "batch")
	f.want(200, push, strings.Repeat(line, 3), "Content-Type", ndjsonType, "Idempotency-Key", "batch")
	r := f.want(429, push, "v", "Idempotency-Key", "a")
	if !strings.Contains(r.body, `"class":"fatal"`) || !strings.Contains(r.body, "max_dedup_ids") {
		t.Errorf("the refusal: %s", r.body)
	}
	f.want(200, push+"?sequence=1", "v", "Idempotency-Key", "00112233445566778899aabbccddeeff")
	f.patch("/queues/ids", `{"max_dedup_ids":4}`)
	eventually(t, "the higher limit to apply", func() bool { return f.try(push, "v", "Idempotency-Key", "a").status == 200 })
	f.want(429, push, "v", "Idempotency-Key", "b")
}
