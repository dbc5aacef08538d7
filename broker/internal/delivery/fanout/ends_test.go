// SPDX-License-Identifier: Apache-2.0

package fanout_test

import (
	"errors"
	"testing"

	"margay.dev/broker/internal/delivery/fanout"
)

// A listener is notified of the hub's end once, whether it registers before or after it. A listener
// that has unregistered is not.
func TestEndIsReportedOncePerListener(t *testing.T) {
	h := fanout.NewHub(0, fanout.Position{})
	gone := errors.New("gone")
	told := map[string]int{}
	tell := func(who string) func(error) {
		return func(err error) {
			if !errors.Is(err, gone) || !errors.Is(h.Err(), gone) {
				t.Errorf("listener %s got %v, want the hub's error", who, err)
			}
			told[who]++
		}
	}
	h.OnEnd(tell("before"))
	forget := h.OnEnd(tell("forgotten"))
	forget()
	forget()
	h.Close(gone)
	h.Close(errors.New("again"))
	h.OnEnd(tell("after"))()
	if len(told) != 2 || told["before"] != 1 || told["after"] != 1 {
		t.Errorf("notifications: %v, want one each for before and after", told)
	}
}
