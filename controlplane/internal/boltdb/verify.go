// SPDX-License-Identifier: Apache-2.0

package boltdb

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime/debug"
	"time"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
)

// checkWait bounds the wait of [Check] for a file that another process has open.
const checkWait = 100 * time.Millisecond

// Check reports whether the file at path is an intact catalog of the cluster, without writing to it.
// A missing or locked file passes.
func Check(path, cluster string) error {
	rows, err := verify(path, checkWait)
	for _, r := range rows {
		if r.Kind == store.KindMeta {
			var st store.State
			if err = json.Unmarshal(r.Value, &st.Meta); err == nil {
				err = st.CheckCluster(cluster)
			}
		}
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, bolterrors.ErrTimeout) {
		return nil
	}
	return fmt.Errorf("check catalog %s: %w", path, err)
}

// verify reads the whole file without writing to it and returns its rows.
func verify(path string, lockWait time.Duration) ([]store.Row, error) {
	rows, err := inspect(path, lockWait)
	var system *fs.PathError
	switch {
	case err == nil:
		return rows, nil
	case errors.As(err, &system), errors.Is(err, bolterrors.ErrTimeout), errors.Is(err, catalog.ErrNewer):
		return nil, err
	}
	return nil, fmt.Errorf("the file is %w: %w: restore it from a backup", catalog.ErrDamaged, err)
}

// inspect turns the panics and memory faults that bbolt has on damaged pages into errors.
func inspect(path string, lockWait time.Duration) (rows []store.Row, err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("unreadable page: %.200v", p)
		}
	}()
	if info, err := os.Stat(path); err != nil || info.Size() == 0 {
		return nil, cmp.Or(err, errors.New("it is empty"))
	}
	db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true, Timeout: lockWait})
	if err != nil {
		return nil, err
	}
	defer func() { _ = db.Close() }() // only read
	err = db.View(func(tx *bolt.Tx) (err error) {
		if err := checkPages(tx); err != nil {
			return err
		}
		if rows, err = read(tx); err != nil {
			return err
		}
		for fault := range tx.Check() {
			err = cmp.Or(err, fault)
		}
		return err
	})
	return rows, err
}

// Rows returns the rows of the catalog at path, without writing to it. If a process has the file open, the
// error matches [catalog.ErrLocked].
func Rows(path string) ([]store.Row, error) {
	rows, err := verify(path, checkWait)
	if errors.Is(err, bolterrors.ErrTimeout) {
		err = catalog.ErrLocked
	}
	if err != nil {
		return nil, fmt.Errorf("read catalog %s: %w", path, err)
	}
	return rows, nil
}
