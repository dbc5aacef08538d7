// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"testing"
	"time"

	"margay.dev/wire/control"
)

func TestUnconfirmedClockDeletesNothing(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	value(s.RotateSigningKey(ctx, control.Rotation{}))
	s.advance(time.Second)
	count := func() (entries, keys int) { return len(collect(s.Audit(ctx, "", 0))), len(value(s.SigningKeys(ctx))) }
	entries, keys := count()
	const year = 365 * 24 * time.Hour
	s.wrong.Store(int64(year))
	s.advance(year)
	s.wrong.Store(0)
	s.advance(-year)
	if e, k := count(); e != entries || k != keys || entries < 2 || keys < 2 {
		t.Errorf("%d of %d audit entries and %d of %d signing keys are left", e, entries, k, keys)
	}
}
