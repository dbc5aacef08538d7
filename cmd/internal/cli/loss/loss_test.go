// SPDX-License-Identifier: Apache-2.0

package loss_test

import (
	"testing"

	"margay.dev/cmd/internal/cli/loss"
	"margay.dev/wire/control"
)

func TestLowerSizeLimitNeedsConsentUnlessTheQueueRefusesPushes(t *testing.T) {
	for onFull, deletes := range map[string]bool{control.OnFullRefuse: false, control.OnFullDropOldest: true, "": true} {
		from := &control.LogDocument{Keep: control.KeepUnsettled, OnFull: onFull}
		if lost := loss.OfLogUpdate(from, &control.LogDocument{MaxBytes: 1 << 20}); (lost != "") != deletes {
			t.Errorf("on_full %q: the loss is %q", onFull, lost)
		}
	}
}
