// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/wire/control/brokerapi"
)

// distantStore takes a second to report that an object is missing.
type distantStore struct{ tier.Store }

func (distantStore) String() string { return "distant" }

func (distantStore) Get(context.Context, string, int64, int64) ([]byte, error) {
	<-time.After(time.Second)
	return nil, tier.ErrNotFound
}

func TestDescriptionsAreReadConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		err := readSettings(t.Context(), distantStore{}, new(brokerapi.StoredLog), make([]uint32, 64))
		if took := time.Since(began); err != nil || took > 8*time.Second {
			t.Errorf("got %v after %v", err, took)
		}
	})
}

func TestTailsAreReadConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const objects = 64
		var found survey
		for to := uint64(objects); to > 0; to-- {
			found.objects = append(found.objects, &object{store: distantStore{}, name: tier.Name{From: to - 1, To: to}, size: 1})
		}
		began := time.Now()
		rows, err := found.rows(t.Context(), line("", objects, 1, 0), 0, objects)
		if took := time.Since(began); err != nil || len(rows) > 0 || took > 8*time.Second {
			t.Errorf("got %d rows and %v after %v", len(rows), err, took)
		}
	})
}
