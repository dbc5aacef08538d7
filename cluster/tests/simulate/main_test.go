// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
)

func TestCommandLines(t *testing.T) {
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{"--cluster --seeds 2", 0, "\n0 seeds violate a guarantee\n"},
		{"--seed 9", 0, "seed 9, trace "},
		{"--trace", 2, "--trace needs --seed"},
		{"--seed 9 --seeds 2", 2, "--seed excludes"},
		{"--queue --sharded", 2, "exclude each other"},
		{"--workers 0", 2, "want 1 to 4096"},
		{"9", 2, `unexpected argument "9"`},
	} {
		var out strings.Builder
		if code := run(t.Context(), strings.Fields(c.args), &out); code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: exit code %d and output %q, want %d and %q", c.args, code, out.String(), c.code, c.want)
		}
	}
}
