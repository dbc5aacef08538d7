// SPDX-License-Identifier: Apache-2.0

package main

import (
	"testing"

	"margay.dev/examples/internal/exampletest"
)

// The example prints the expected output against a real node.
func TestRun(t *testing.T) {
	const want = `ann leads
bob leads, with a higher token: true
what ann does now is refused; the report is "by bob"
`
	if got := exampletest.Run(t, "locks", 4, run); got != want {
		t.Errorf("the example printed\n%s\nwant\n%s", got, want)
	}
}

func TestLeaderAfterALossOutranksALostOne(t *testing.T) {
	var s store
	lost, next := token{generation: 1, version: 90}, token{generation: 2, version: 40}
	if s.write(lost, "lost") != nil || s.write(next, "next") != nil || s.write(lost, "late") == nil {
		t.Errorf("the store has %q, want only the late write refused", s.text)
	}
}
