// SPDX-License-Identifier: Apache-2.0

package caches_test

import (
	"strings"
	"testing"

	"margay.dev/cmd/internal/cli/clitest"
)

// Invalid arguments are reported before any connection, so no cluster is needed.
func TestMisuseOfKeys(t *testing.T) {
	tests := []struct{ args, says string }{
		{"put a", "--lines"},
		{"put a b c d", "too many arguments"},
		{"put a b c --if-absent --if-version 1", "cannot be used"},
		{"put a --lines --if-absent", "cannot be used with --lines"},
		{"put a b --lines", "cannot be used"},
		{"put a b c --ttl 30", "duration"},
		{"put a b c --header x", "--header"},
		{"get a", "missing"},
		{"get a b c --at-least 1", "one key"},
		{"del a", "no key"},
		{"del a b --all", "cannot be used"},
		{"del a --prefix x --all", "cannot be used"},
		{"del a --prefix=", "--all"},
		{"del a b c --if-version 1", "one key"},
		{"incr a", "missing"},
		{"incr a b --initial-ttl 0s", "positive duration"},
		{"incr a b --initial-ttl 1m --ttl 1m", "only one"},
		{"incr a b 1.5", "whole number"},
		{"incr a b 9223372036854775808", "64-bit"},
		{"touch a b", "--ttl"},
		{"watch a --count 0", "at least one"},
		{"watch a --key b --prefix c", "only one of"},
		{"watch a --snapshot --from 1", "cannot be used"},
		{"cache keys", "missing"},
		{"cache keys a --count --values", "combined only"},
		{"cache keys a --prefix x --pattern y", "only one of"},
		// A number below zero looks like a flag.
		{"incr stock lamps -2", "incr CACHE KEY -- -2"},
		{"put stock lamps -2", "put CACHE KEY -- -2"},
	}
	for _, test := range tests {
		got := clitest.Shell{}.Run(t.Context(), strings.Fields(test.args)...)
		if got.Code != 2 || got.Out != "" || !strings.Contains(got.Err, test.says) || !strings.Contains(got.Err, "no request was made") {
			t.Errorf("margay %s: %+v, want %q", test.args, got, test.says)
		}
	}
}
