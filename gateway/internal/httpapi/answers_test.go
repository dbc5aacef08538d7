// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"strings"
	"testing"

	"margay.dev/client"
)

func TestOvertakenDurableReadFails(t *testing.T) { simulate(t, testOvertakenDurableReadFails) }

func testOvertakenDurableReadFails(t *testing.T) {
	f := start(t, Config{})
	for _, log := range []string{"s", "q"} {
		read := "GET /streams/" + log + "/records?shard=1&durable=d"
		f.want(200, read, "")
		f.want(200, "POST /streams/"+log+"/records", numbered(0, 50), "Content-Type", ndjsonType)
		must(f.node.Connect().Trim(t.Context(), log, client.TrimBeforeOffset(1, 5)))
		if log == "s" { // a queue's reader continues by itself
			if body := f.want(410, read, "").body; !strings.Contains(body, "cursor-skip-lost default/default/s d") {
				t.Errorf("%s does not name the command", body)
			}
			read += "&skip_lost=true"
		}
		if got := parse[recordPage](f.want(200, read, "").body).Items[0]; got.Gap == nil || *got.Gap != (gap{0, 5, "retention"}) {
			t.Errorf("%s: got %+v, want a gap", read, got)
		}
	}
}

func TestOnlyAMissingKeyHasVersionZero(t *testing.T) { simulate(t, testOnlyAMissingKeyHasVersionZero) }

func testOnlyAMissingKeyHasVersionZero(t *testing.T) {
	f := start(t, Config{})
	check := func(cache, want string) {
		t.Helper()
		for _, request := range []string{"GET /caches/" + cache + "/key?key=k", "POST /caches/" + cache + "/touch?key=k&ttl=1h"} {
			if got := f.want(404, request, "").header.Get("Margay-Version"); got != want {
				t.Errorf("%s: Margay-Version is %q, want %q", request, got, want)
			}
		}
	}
	check("c", "0")
	check("misspelt", "")
	f.operator().want(204, "DELETE /caches/c", "")
	check("c", "")
}
