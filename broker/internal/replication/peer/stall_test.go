// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"errors"
	"testing"
	"time"

	"margay.dev/wire/code"
)

// A peer's restart makes dials overlap, and their sessions then replace each other at both ends.
func TestReplacedSessionsAreNoStall(t *testing.T) {
	fromPeer := code.New(closeCode(errReplaced), "the peer has closed the connection")
	from014 := errors.New("unavailable: " + errReplaced.Error())
	for name, c := range map[string]struct {
		ages []time.Duration
		want error
	}{
		"both are replaced":      {ages: []time.Duration{time.Millisecond, 100 * time.Millisecond}},
		"the first is replaced":  {ages: []time.Duration{time.Millisecond, 2 * time.Second}},
		"the second is replaced": {ages: []time.Duration{2 * time.Second, time.Millisecond}},
		"both time out":          {ages: []time.Duration{2 * time.Second, 2 * time.Second}, want: errEarlyTimeouts},
	} {
		for _, cause := range []error{errReplaced, fromPeer, from014} {
			var m Mesh
			var got error
			for _, age := range c.ages {
				got = m.judgeSession("b2", cause, age)
			}
			if !errors.Is(got, c.want) {
				t.Errorf("%s, with the cause %q: got the verdict %v, want %v", name, cause, got, c.want)
			}
		}
	}
}
