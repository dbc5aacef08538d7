// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"testing"
	"time"
)

// Unauthenticated clients cannot fill the disk with log lines, and suppressed lines are counted.
func TestSamplerBoundsTheLog(t *testing.T) {
	var s sampler
	second := time.Unix(1000, 0)
	for i := range 100 {
		ok, hidden := s.take(second)
		if ok != (i < sampledPerSecond) || hidden > 0 {
			t.Fatalf("line %d within a second: logged %v, %d suppressed", i, ok, hidden)
		}
	}
	if ok, hidden := s.take(second.Add(time.Second)); !ok || hidden != 100-sampledPerSecond {
		t.Errorf("first line of the next second: logged %v, %d suppressed", ok, hidden)
	}
	if ok, hidden := s.take(second.Add(time.Second)); !ok || hidden > 0 {
		t.Errorf("second line of the next second: logged %v, %d suppressed; want true, 0", ok, hidden)
	}
}
