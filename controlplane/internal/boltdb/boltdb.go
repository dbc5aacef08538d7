// SPDX-License-Identifier: Apache-2.0

// Package boltdb stores the catalog's rows in one bbolt file, for a single process.
//
// bbolt checksums only its meta pages, so the file also holds a digest of all rows. The digest is
// verified when the file is opened; after that, reads are served from memory.
package boltdb

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/durable"
)

// Schema is the version of the layout that this package writes.
const Schema = 2

const (
	defaultLockWait = 2 * time.Second
	// spareBytes of free pages let the catalog change while the disk is full.
	spareBytes = 128 << 10
)

var (
	bucketMeta = []byte("meta")
	bucketRows = []byte("rows") // "kind/key" -> JSON

	keySchema = []byte("schema")
	keyDigest = []byte("digest") // sum of the hashes of all rows
	keySpare  = []byte("spare")
)

type backend struct {
	db    *bolt.DB
	fresh bool // the store has seen everything in the file
}

// Open opens the catalog at path, creating or upgrading the file if necessary. It waits up to
// lockWait (default 2 s) for another process to close the file.
func Open(path string, lockWait time.Duration, o store.Options) (*store.Store, error) {
	if lockWait <= 0 {
		lockWait = defaultLockWait
	}
	if err := create(path); err != nil {
		return nil, fmt.Errorf("create catalog %s: %w", path, err)
	}
	s, err := open(path, lockWait, o)
	if errors.Is(err, bolterrors.ErrTimeout) {
		err = fmt.Errorf("%w (waited %v): stop that process, or use another data directory", catalog.ErrLocked, lockWait)
	}
	if err != nil {
		return nil, fmt.Errorf("open catalog %s: %w", path, err)
	}
	return s, nil
}

func open(path string, lockWait time.Duration, o store.Options) (*store.Store, error) {
	if _, err := verify(path, lockWait); err != nil {
		return nil, err
	}
	db, err := bolt.Open(path, 0o600, &bolt.Options{Timeout: lockWait})
	if err != nil {
		return nil, err
	}
	return store.Open(context.Background(), &backend{db: db}, o)
}

// Load implements store.Backend.
func (b *backend) Load(_ context.Context, since store.Head) (rows []store.Row, full bool, err error) {
	if b.fresh && since != (store.Head{}) {
		return nil, false, nil
	}
	err = b.db.View(func(tx *bolt.Tx) (err error) {
		rows, err = read(tx)
		return err
	})
	b.fresh = err == nil
	return rows, true, err
}

// Commit implements store.Backend. The file lock rules out other writers. The first commit to a
// file of schema 1 upgrades it in the same transaction.
func (b *backend) Commit(_ context.Context, _, _ store.Head, rows []store.Row) error {
	decided := false
	err := b.db.Update(func(tx *bolt.Tx) error {
		err := upgrade(tx)
		if err == nil {
			err = write(tx, rows)
		}
		decided = err == nil
		return err
	})
	if err != nil && decided {
		b.fresh = false
		return fmt.Errorf("%w: %w", catalog.ErrUncertain, err)
	}
	return err
}

// Close implements store.Backend.
func (b *backend) Close() error { return b.db.Close() }

func read(tx *bolt.Tx) (rows []store.Row, err error) {
	meta, bucket := tx.Bucket(bucketMeta), tx.Bucket(bucketRows)
	if meta == nil {
		return nil, errors.New("the file is not a catalog")
	}
	switch schema := number(meta, keySchema); {
	case schema > Schema:
		return nil, fmt.Errorf("%w: its schema is %d, this program supports up to %d: use the newer program", catalog.ErrNewer, schema, Schema)
	case schema == 1:
		return readSchema1(tx)
	case schema == 0 || bucket == nil:
		return nil, errors.New("the schema version or the rows are missing")
	}
	var digest uint64
	var previous []byte
	c := bucket.Cursor()
	for k, v := c.First(); k != nil; k, v = c.Next() {
		if int64(len(k)+len(v)) > tx.Size() || bytes.Compare(previous, k) >= 0 {
			return nil, errors.New("a row is out of bounds or out of order")
		}
		previous = k
		kind, key, _ := strings.Cut(string(k), "/")
		rows = append(rows, store.Row{Kind: kind, Key: key, Value: bytes.Clone(v)})
		digest += hash(k, v)
	}
	if digest != number(meta, keyDigest) {
		return nil, errors.New("the rows do not match their checksum")
	}
	return rows, nil
}

func write(tx *bolt.Tx, rows []store.Row) (err error) {
	meta, bucket := tx.Bucket(bucketMeta), tx.Bucket(bucketRows)
	digest := number(meta, keyDigest)
	slices.SortFunc(rows, func(a, b store.Row) int { return strings.Compare(a.Key, b.Key) }) // bbolt inserts fastest in order
	for _, r := range rows {
		k := []byte(r.Kind + "/" + r.Key)
		digest += hash(k, r.Value) - hash(k, bucket.Get(k))
		if r.Value == nil {
			err = bucket.Delete(k)
		} else {
			err = bucket.Put(k, r.Value)
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(meta.Delete(keySpare), putNumber(meta, keyDigest, digest))
}

func hash(key, value []byte) uint64 {
	if value == nil {
		return 0
	}
	sum := sha256.Sum256(slices.Concat(key, []byte{0}, value))
	return binary.BigEndian.Uint64(sum[:])
}

// create builds an empty catalog under a temporary name and links it into place, so that neither a
// crash nor a concurrent call leaves a partial file at path.
func create(path string) (err error) {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".new.*")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.Remove(f.Name())) }()
	if err := f.Close(); err != nil {
		return err
	}
	db, err := bolt.Open(f.Name(), 0o600, nil)
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bolt.Tx) error {
		if err := initialize(tx); err != nil {
			return err
		}
		return tx.Bucket(bucketMeta).Put(keySpare, make([]byte, spareBytes)) // freed by the first commit
	})
	if err := errors.Join(err, db.Close()); err != nil {
		return err
	}
	if err := os.Link(f.Name(), path); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return durable.FlushDir(filepath.Dir(path))
}

func initialize(tx *bolt.Tx) error {
	for _, name := range [][]byte{bucketMeta, bucketRows} {
		if _, err := tx.CreateBucket(name); err != nil {
			return err
		}
	}
	return putNumber(tx.Bucket(bucketMeta), keySchema, Schema)
}

func number(b *bolt.Bucket, key []byte) uint64 {
	if v := b.Get(key); len(v) == 8 {
		return binary.BigEndian.Uint64(v)
	}
	return 0
}

func putNumber(b *bolt.Bucket, key []byte, n uint64) error {
	return b.Put(key, binary.BigEndian.AppendUint64(nil, n))
}
