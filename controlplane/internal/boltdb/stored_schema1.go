// SPDX-License-Identifier: Apache-2.0

package boltdb

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	bolt "go.etcd.io/bbolt"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
)

// This file reads the catalogs of releases before 0.6.

// upgrade rewrites a file of schema 1, which has one bucket per kind of row and no checksum.
func upgrade(tx *bolt.Tx) error {
	if number(tx.Bucket(bucketMeta), keySchema) != 1 {
		return nil
	}
	rows, err := readSchema1(tx)
	if err != nil {
		return err
	}
	for _, name := range []string{"meta", "logs", "names", "assignments", "nodes", "api_keys", "signing_keys"} {
		if err := tx.DeleteBucket([]byte(name)); err != nil {
			return err
		}
	}
	if err := initialize(tx); err != nil {
		return err
	}
	return write(tx, rows)
}

func readSchema1(from *bolt.Tx) ([]store.Row, error) {
	const idSize = len(batch.LogID{})
	each := func(name string, keySize, valueSize int, f func(k, v []byte) error) error {
		b := from.Bucket([]byte(name))
		if b == nil {
			return fmt.Errorf("bucket %s is missing", name)
		}
		return b.ForEach(func(k, v []byte) error {
			if len(k) < keySize || len(v) < valueSize {
				return fmt.Errorf("a row of bucket %s is truncated", name)
			}
			return f(k, v)
		})
	}
	var keys []store.Row
	unchanged := func(kind string) func(k, v []byte) error {
		return func(k, v []byte) error {
			keys = append(keys, store.Row{Kind: kind, Key: string(k), Value: bytes.Clone(v)})
			return nil
		}
	}
	info, err := os.Stat(from.DB().Path())
	if err != nil {
		return nil, err
	}
	meta := from.Bucket(bucketMeta)
	rows, err := store.Import(number(meta, []byte("version")), info.ModTime(), func(to *store.Tx) error {
		to.PutMeta(store.Meta{Cluster: string(meta.Get([]byte("cluster")))})
		return errors.Join(
			each("logs", idSize, 8, func(k, v []byte) error {
				l, err := store.DecodeLog(v[8:])
				l.ID, l.Version = batch.LogID(k), binary.BigEndian.Uint64(v)
				to.PutLog(l)
				return err
			}),
			each("assignments", idSize+4, 8, func(k, v []byte) error {
				to.Assign(brokerapi.Assignment{
					Log: batch.LogID(k), Shard: binary.BigEndian.Uint32(k[idSize:]),
					Generation: binary.BigEndian.Uint64(v), Leader: string(v[8:]),
				})
				return nil
			}),
			each("nodes", 1, 0, func(k, v []byte) error {
				to.PutNode(store.Node{ID: string(k), Address: string(v)})
				return nil
			}),
			each("api_keys", 1, 1, unchanged(store.KindAPIKey)),
			each("signing_keys", 1, 1, unchanged(store.KindSigningKey)),
		)
	})
	return append(rows, keys...), err
}
