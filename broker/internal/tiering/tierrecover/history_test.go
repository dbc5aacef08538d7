// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// distantStore takes a second to return an object, or to report that it is missing.
type distantStore struct {
	tier.Store
	objects map[string][]byte // by name
}

func (distantStore) String() string { return "distant" }

func (s distantStore) Get(_ context.Context, name string, _, _ int64) ([]byte, error) {
	<-time.After(time.Second)
	if data, ok := s.objects[name]; ok {
		return data, nil
	}
	return nil, tier.ErrNotFound
}

func TestDescriptionsAreReadConcurrently(t *testing.T) {
	const count = 64
	spec := control.LogSpec{Name: "orders"}
	log, problems := spec.Log(control.PresetStream, "default", "default")
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	log.ID, log.Shards = batch.LogID{1}, count
	describe := func(version uint64) []byte {
		d := description{Format: descriptionFormat, Log: log}
		d.Log.Version = version
		data, err := json.Marshal(d)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	outdated, latest := describe(1), describe(2)
	var shards []uint32
	store := distantStore{objects: map[string][]byte{}}
	for shard := range uint32(count) {
		shards = append(shards, shard)
		store.objects[tier.DescriptionName(log.ID, shard)] = outdated
	}

	// Each shard has the latest settings once, so none may be skipped.
	for _, shard := range shards {
		name := tier.DescriptionName(log.ID, shard)
		store.objects[name] = latest
		synctest.Test(t, func(t *testing.T) {
			got := brokerapi.StoredLog{ID: log.ID}
			began := time.Now()
			err := readSettings(t.Context(), store, &got, shards)
			if took := time.Since(began); err != nil || took > 8*time.Second {
				t.Fatalf("got %v after %v", err, took)
			}
			if got.Settings == nil || got.Settings.Version != 2 || got.Shards != count {
				t.Fatalf("got %d shards and settings %+v, want %d and version 2 from shard %d", got.Shards, got.Settings, count, shard)
			}
		})
		store.objects[name] = outdated
	}
}

func TestTailsAreReadConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const objects = 64
		var found storedShard
		for to := uint64(objects); to > 0; to-- {
			found.objects = append(found.objects, &object{store: distantStore{}, name: tier.Name{From: to - 1, To: to}, size: 1})
		}
		began := time.Now()
		rows, err := found.rows(t.Context(), line("", objects, 1, 0), 0, objects)
		if took := time.Since(began); err != nil || len(rows) > 0 || took > 8*time.Second {
			t.Errorf("got %d rows and %v after %v", len(rows), err, took)
		}
		for _, o := range found.objects {
			if !isGone(o.gone) {
				t.Fatalf("%s is not known to be missing: %v", o.name, o.gone)
			}
		}
	})
}
