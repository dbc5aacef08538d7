// SPDX-License-Identifier: Apache-2.0

package loss_test

import (
	"testing"

	"margay.dev/cmd/internal/cli/loss"
	"margay.dev/wire/control"
)

func TestSizeLimitOfAQueueDeletesOnlyWithDropOldest(t *testing.T) {
	for onFull, deletes := range map[string]bool{control.OnFullRefuse: false, control.OnFullDropOldest: true} {
		from := &control.LogDocument{Keep: control.KeepUnsettled, OnFull: onFull}
		if got := loss.OfLogUpdate(from, &control.LogDocument{MaxBytes: 1 << 20}); (got != "") != deletes {
			t.Errorf("on_full %s: got %q", onFull, got)
		}
	}
}
