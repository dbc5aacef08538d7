// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire/code"
)

func TestLargeParsesWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const large = 50 << 20
		memory := newParseMemory(256 << 20)
		reserve := func(cost int64) (*reservation, error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, r := memory.withReservation(ctx)
			return r, errors.Join(r.forDraft(ctx, cost), r.forStored(ctx, cost), r.forStored(ctx, cost))
		}
		first, err := reserve(large)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := reserve(large); !errors.Is(err, code.Overloaded) {
			t.Errorf("a second large schema: %v", err)
		}
		if _, err := reserve(smallParse); err != nil {
			t.Errorf("a small schema: %v", err)
		}
		first.release()
		if _, err := reserve(large); err != nil {
			t.Errorf("after the first has ended: %v", err)
		}
	})
}
