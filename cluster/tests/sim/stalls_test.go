// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"testing"

	"margay.dev/storage/segment"
)

func TestShardCommitsWithoutStalledBrokers(t *testing.T) {
	if counts := runSeedsWith(t, 20, hungCalls, slowCalls); counts["recoveries from stalls"] == 0 {
		t.Error("no seed had a healthy majority")
	}
}

func TestShardCommitsWhileADeletionHangs(t *testing.T) {
	counts := runSeedsWhere(t, 24, func(p *plan) bool {
		return p.has(hungCalls) && p.stall.suffix == segment.Suffix && p.logs[0].MaxBytes > 0
	})
	if counts["stalled calls: remove"] == 0 || counts["recoveries from stalls"] == 0 {
		t.Error("no deletion hung")
	}
}
