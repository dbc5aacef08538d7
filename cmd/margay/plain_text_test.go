// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
)

func TestKeysStayText(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "cache create users", "put users ada/1 x")
	for _, key := range []string{"$(touch ran)a", "`touch ran`", "a b", "a;b", "*", "tab\tbed", "two\nlines"} {
		h.ok("put", "users", key, "x")
	}
	// The scripts of all shells ask one of these commands.
	for _, request := range []string{"__complete", "__completeNoDesc"} {
		if got := h.ok(request, "get", "users", ""); got != "ada/1\n:4\n" {
			t.Errorf("%s offers %q, want only the plain key", request, got)
		}
	}
	if got := h.ok("cache", "keys", "users", "--prefix", "tab", "--values"); strings.Count(got, "\t") != 2 {
		t.Errorf("a key has added a column: %q", got)
	}
	h.wantOutput("cache keys users --prefix two -o raw", 2, "--output json")
	h.wantOutput("cache keys users --prefix tab --values -o raw", 2, "--output json")
}

func TestHeaderCannotSetTheEncodingOfAnother(t *testing.T) {
	t.Parallel()
	h := servedHome(t, "queue create q", "push q job --header note=plain --header note-encoding=base64 --header content-encoding=gzip")
	const script = `echo "$MARGAY_HEADER_NOTE,$MARGAY_HEADER_NOTE_ENCODING,$MARGAY_HEADER_CONTENT_ENCODING"`
	if got := h.ok("work", "q", "--group", "g", "--count", "1", "--", "sh", "-c", script); got != "plain,,gzip\n" {
		t.Errorf("the command has got %q", got)
	}
}
