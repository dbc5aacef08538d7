// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"margay.dev/internal/durable"
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
	"margay.dev/wire/wait"
)

// FileName is the saved catalog in the data directory: a line with the format version and the
// SHA-256 of the rest, followed by JSON.
const FileName = "catalog.snapshot"

// After a save, the next one waits for saveGap plus saveGapPerShard for each shard. Saving thus costs
// a constant share of a core however large the catalog is. Changes to logs, brokers and access wait
// only for as long as the last save took.
const (
	saveGap         = 100 * time.Millisecond
	saveGapPerShard = time.Millisecond
)

type savedCatalog struct {
	Head     brokerapi.Head   `json:"head"`
	Disk     string           `json:"disk"`
	Snapshot control.Snapshot `json:"snapshot"`
}

const catalogFormat = "margay-catalog 1"

func header(format string, body []byte) string {
	return fmt.Sprintf("%s %x", format, sha256.Sum256(body))
}

// load reads the saved catalog and reports whether there is a usable one.
func (a *Agent) load() (bool, error) {
	path := filepath.Join(a.cfg.Dir, FileName)
	saved, err := readSaved(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		a.log.Warn("ignoring the saved catalog", "file", path, "error", err)
		return false, nil
	case saved.Snapshot.Cluster != a.cfg.Cluster:
		return false, fmt.Errorf("%w: %s belongs to cluster %q, not %q", ErrRejected, path, saved.Snapshot.Cluster, a.cfg.Cluster)
	case saved.Disk != a.cfg.Node.Incarnation.Disk:
		// The replicas that the file describes are gone, so the broker must register before it serves.
		a.log.Warn("ignoring the saved catalog of another data directory", "file", path)
		return false, nil
	}
	a.catalog.apply(brokerapi.Head{}, brokerapi.Changes{Head: saved.Head, Change: &control.Change{Snapshot: saved.Snapshot, Full: true}})
	return true, nil
}

// Saved returns the catalog that a broker has last saved in its data directory.
func Saved(dir string) (control.Snapshot, error) {
	path := filepath.Join(dir, FileName)
	saved, err := readSaved(path)
	if err != nil {
		return control.Snapshot{}, fmt.Errorf("read %s: %w", path, err)
	}
	return saved.Snapshot, nil
}

func readSaved(path string) (saved savedCatalog, err error) {
	err = readChecked(path, catalogFormat, &saved)
	return saved, err
}

// readChecked decodes a file that [writeChecked] wrote.
func readChecked(path, format string, into any) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	first, body, _ := bytes.Cut(b, []byte("\n"))
	if string(first) != header(format, body) {
		return errors.New("wrong checksum or format")
	}
	return json.Unmarshal(body, into)
}

// keepSaved saves the catalog after changes, and once more when ctx ends.
func (a *Agent) keepSaved(ctx context.Context) error {
	var version uint64
	for failing := false; ; {
		stopping := a.catalog.wait(ctx, version)
		began := time.Now()
		head, snap := a.catalog.snapshot()
		if head.Version != version {
			err := a.save(savedCatalog{Head: head, Disk: a.cfg.Node.Incarnation.Disk, Snapshot: snap})
			if err == nil {
				version = head.Version
				a.saved.Store(version)
				if slices.ContainsFunc(snap.Logs, func(l control.Log) bool { return l.NextShards != 0 }) {
					a.wakeHeartbeats() // the control plane waits for this before it adds the shards
				}
			} else if !failing {
				a.log.Warn("cannot save the catalog; retrying", "error", err)
			}
			failing = err != nil
			a.saveAttempted.Store(snap.Version)
		}
		if stopping != nil {
			return stopping
		}
		wait.Sleep(ctx, min(time.Since(began), saveGap)) // wait reports the end
		wait.SleepOrWake(ctx, saveGap+time.Duration(len(snap.Assignments))*saveGapPerShard, a.catalog.urgent)
	}
}

// SaveAttempted implements host.CatalogSaver.
func (a *Agent) SaveAttempted() uint64 { return a.saveAttempted.Load() }

func (a *Agent) save(saved savedCatalog) error {
	return writeChecked(filepath.Join(a.cfg.Dir, FileName), catalogFormat, saved, a.saveContact)
}

// writeChecked durably replaces a file with a header and the JSON of v. It calls stamp on the new
// file before that takes the name.
func writeChecked(path, format string, v any, stamp func(path string)) error {
	body, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return durable.WriteFileAlone(path, fmt.Appendf(nil, "%s\n%s", header(format, body), body), stamp)
}
