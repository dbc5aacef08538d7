// SPDX-License-Identifier: Apache-2.0

// Package await waits for conditions in the tests of every module. Its deadlines are generous enough
// for slow machines, and a timeout names the condition. It works in virtual time too.
//
// This package is not an API: it changes freely between releases.
package await

import (
	"context"
	"testing"
	"time"
)

// Patience is the default deadline of a wait. It only catches hangs; no test in real time may depend
// on a shorter one.
const Patience = 2 * time.Minute

// Within returns a context that ends after Patience.
func Within(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	t.Cleanup(cancel)
	return ctx
}

// True waits for a condition that no event announces, with the defaults of [Poll].
func True(t testing.TB, what string, cond func() bool) {
	t.Helper()
	Poll{}.True(t, what, cond)
}

// Poll sets how to wait. The zero value has the defaults.
type Poll struct {
	// Every is the pause between checks. The default is 2 ms.
	Every time.Duration
	// Limit is the deadline. The default is [Patience].
	Limit time.Duration
	// Explain, if set, describes the state after a timeout.
	Explain func() string
}

// True waits until cond holds. If the limit passes first, it ends the test.
func (p Poll) True(t testing.TB, what string, cond func() bool) {
	t.Helper()
	if p.Every == 0 {
		p.Every = 2 * time.Millisecond
	}
	if p.Limit == 0 {
		p.Limit = Patience
	}
	deadline := time.Now().Add(p.Limit)
	for !cond() {
		if time.Now().After(deadline) {
			if p.Explain != nil {
				what += ": " + p.Explain()
			}
			t.Fatalf("waited %v for: %s", p.Limit, what)
		}
		time.Sleep(p.Every)
	}
}

// NoError repeats try until it succeeds. If the limit passes first, it ends the test with the last
// error, in place of Explain.
func (p Poll) NoError(t testing.TB, what string, try func() error) {
	t.Helper()
	var last error
	p.Explain = func() string { return last.Error() }
	p.True(t, what, func() bool {
		last = try()
		return last == nil
	})
}
