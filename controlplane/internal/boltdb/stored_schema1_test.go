// SPDX-License-Identifier: Apache-2.0

package boltdb

import (
	"encoding/binary"
	"path/filepath"
	"testing"

	bolt "go.etcd.io/bbolt"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/batch"
)

func TestStoredSchema1OpensAndIsRewritten(t *testing.T) {
	number := func(n uint64) string { return string(binary.BigEndian.AppendUint64(nil, n)) }
	id := batch.LogID{7}
	path := filepath.Join(t.TempDir(), "catalog.db")
	db := must(bolt.Open(path, 0o600, nil))
	must(0, db.Update(func(tx *bolt.Tx) error {
		for name, rows := range map[string]map[string]string{
			"meta":        {"schema": number(1), "version": number(5), "cluster": "lab"},
			"logs":        {string(id[:]): number(5) + `{"tenant":"default","namespace":"default","name":"orders","preset":"stream","shards":1}`},
			"assignments": {string(id[:]) + "\x00\x00\x00\x00": number(3) + "n1"},
			"nodes":       {"n1": "127.0.0.1:7420"},
			"names":       nil, "api_keys": nil, "signing_keys": nil,
		} {
			bucket := must(tx.CreateBucket([]byte(name)))
			for k, v := range rows {
				must(0, bucket.Put([]byte(k), []byte(v)))
			}
		}
		return nil
	}))
	must(0, db.Close())
	for _, when := range []string{"before", "after"} {
		s := must(Open(path, 0, store.Options{}))
		snap := must(s.Snapshot(t.Context()))
		if len(snap.Logs) != 1 || snap.Logs[0].Name != "orders" || len(snap.Assignments) != 1 || snap.Assignments[0].Generation != 3 {
			t.Errorf("%s the first commit, the catalog is %+v", when, snap)
		}
		must(0, s.Transact(t.Context(), func(tx *store.Tx) error {
			tx.PutMeta(tx.Meta)
			return nil
		}))
		must(0, s.Close())
	}
}
