// SPDX-License-Identifier: Apache-2.0

package httpapi

import "testing"

func TestRecordsFollowTheRulesOfACache(t *testing.T) { simulate(t, testRecordsFollowTheRulesOfACache) }

func testRecordsFollowTheRulesOfACache(t *testing.T) {
	f := start(t, Config{})
	f.operator().want(201, "POST /caches", `{"name":"t","ttl":"1h"}`, "Content-Type", jsonType)
	const records = "POST /streams/t/records"
	for _, c := range []struct {
		query, line string // the body is a plain value if line is empty
		expires     bool
	}{
		{"?key=k", "", true},
		{"?key=k&ttl=none", "", false},
		{"?key=k&ttl=0s", "", false},
		{"", `{"key":"k","value":1}`, true},
		{"", `{"key":"k","value":1,"ttl":"none"}`, false},
		{"?ttl=none", `{"key":"k","value":1}`, false},
		{"?ttl=none", `{"key":"k","value":1,"ttl":"1m","if_version":6}`, true},
	} {
		if c.line == "" {
			f.want(200, records+c.query, "v")
		} else {
			f.want(200, records+c.query, c.line, "Content-Type", ndjsonType)
		}
		got := f.want(200, "GET /caches/t/key?key=k", "").header.Get("Margay-Expires")
		if (got != "") != c.expires {
			t.Errorf("%s %s: the key expires at %q", c.query, c.line, got)
		}
	}
	f.want(400, records, "v")
	f.want(400, records, `{"key":"","value":1}`, "Content-Type", ndjsonType)
}
