// SPDX-License-Identifier: Apache-2.0

package loss_test

import (
	"testing"

	"margay.dev/cmd/internal/cli/loss"
	"margay.dev/wire/control"
)

func TestLowerSizeLimitOfAQueueAlwaysNeedsConsent(t *testing.T) {
	for _, onFull := range []string{control.OnFullRefuse, control.OnFullDropOldest} {
		from := &control.LogDocument{Keep: control.KeepUnsettled, OnFull: onFull}
		if loss.OfLogUpdate(from, &control.LogDocument{MaxBytes: 1 << 20}) == "" {
			t.Errorf("on_full %s: no loss is reported", onFull)
		}
	}
}
