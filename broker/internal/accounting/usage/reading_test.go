// SPDX-License-Identifier: Apache-2.0

package usage

import (
	"testing"

	"margay.dev/broker/host"
	"margay.dev/wire/control"
)

func TestProcessorThatHasOpenedItsCursorStillShowsItsLoss(t *testing.T) {
	m := Meter{Held: func(host.Ref, string) bool { return true }}
	if !m.isReading(host.Ref{}, "device") {
		t.Error("an open subscription shows a loss")
	}
	if m.isReading(host.Ref{}, control.ProcessorCursorPrefix+"totals") {
		t.Error("a processor shows no loss")
	}
}
