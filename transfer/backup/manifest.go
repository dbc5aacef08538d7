// SPDX-License-Identifier: Apache-2.0

// Package backup takes online backups and restores them. docs/formats/backup.md describes the files.
//
// This package is not an API: it changes freely between releases.
package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"margay.dev/controlplane"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const (
	manifestName = "MANIFEST"
	// format is the version of a manifest whose catalog states the cluster's format version.
	format = 3
	// tieredFormat replaces format if a shard has objects.
	tieredFormat = 4
	headerFormat = "margay-backup %d %x"
)

// ErrDamaged is wrapped by the error for a backup that cannot be trusted.
var ErrDamaged = errors.New("the backup is incomplete or damaged")

// Progress counts the work done. It may be read while the work continues.
type Progress struct {
	Shards, TotalShards, Bytes atomic.Int64
	Objects, TotalObjects      atomic.Int64 // objects that a restore writes to a store
}

// manifest describes a backup. It is written last.
type manifest struct {
	Time    time.Time             `json:"time"`
	Catalog control.CatalogExport `json:"catalog"`
	// Logs lists the files of each shard. A log of the catalog that is absent here is not restored.
	Logs map[batch.LogID][][]file `json:"logs"`
}

type file struct {
	Name   string `json:"name"`
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
	// InStore marks an object of which the backup has only the name and size.
	InStore bool `json:"in_store,omitempty"`
}

// isObject reports whether a shard's file is one of its objects, under the last part of that name.
func isObject(name string) bool {
	_, ok := tier.ParseName(tier.ShardPrefix(batch.LogID{}, 0) + name)
	return ok
}

// validName reports whether a shard can have a file of that name, which is then no path.
func validName(name string) bool {
	_, suffix, ok := segment.ParseName(name)
	return (ok && suffix == segment.Suffix) || name == storage.GapsName || isObject(name)
}

func shardDir(root string, ref control.ShardRef) string {
	return filepath.Join(root, "shards", ref.Log.String(), strconv.Itoa(int(ref.Shard)))
}

// version returns the version in the manifest's header.
func (m *manifest) version() int {
	if m.hasObjects() {
		return tieredFormat
	}
	return format
}

func (m *manifest) hasObjects() bool {
	for _, shards := range m.Logs {
		for _, files := range shards {
			if slices.ContainsFunc(files, func(f file) bool { return isObject(f.Name) }) {
				return true
			}
		}
	}
	return false
}

func (m *manifest) write(fsys vfs.FS, dir string) error {
	body, err := json.Marshal(m)
	if err != nil {
		return err
	}
	w := &fileWriter{fsys: fsys, dir: dir}
	text := fmt.Appendf(nil, headerFormat+"\n%s\n", m.version(), sha256.Sum256(body), body)
	return errors.Join(w.write(manifestName, text), w.close())
}

// Backup is a backup whose manifest is intact.
type Backup struct {
	fsys     vfs.FS // also of the directories that it is restored to, or is the base of
	dir, id  string
	manifest manifest
	logs     []control.Log
}

// Open reads the manifest in dir. [Backup.Check] verifies the other files.
func Open(fsys vfs.FS, dir string) (*Backup, error) {
	if _, err := fsys.Stat(dir); err != nil {
		return nil, err
	}
	text, err := disk.ReadFile(fsys, filepath.Join(dir, manifestName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s has no %s", ErrDamaged, dir, manifestName)
	}
	if err != nil {
		return nil, err
	}
	header, body, _ := bytes.Cut(bytes.TrimSpace(text), []byte("\n"))
	var version int
	var want []byte
	_, err = fmt.Sscanf(string(header), headerFormat, &version, &want)
	if version > tieredFormat {
		return nil, fmt.Errorf("the backup was %w: its format is %d", storage.ErrNewerFormat, version)
	}
	if sum := sha256.Sum256(body); err != nil || version < oldestFormat || !bytes.Equal(sum[:], want) {
		return nil, fmt.Errorf("%w: %s does not match its checksum", ErrDamaged, manifestName)
	}
	b := &Backup{fsys: fsys, dir: dir, id: fmt.Sprintf("%x", want)}
	if err := json.Unmarshal(body, &b.manifest); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, manifestName, err)
	}
	if err := control.ReadableFormats().Check(controlplane.ExportFormat(&b.manifest.Catalog)); err != nil {
		return nil, fmt.Errorf("the backup was %w: it %w", storage.ErrNewerFormat, err)
	}
	logs, err := controlplane.ExportedLogs(&b.manifest.Catalog)
	if err != nil {
		return nil, fmt.Errorf("read the backup's catalog: %w", err)
	}
	for _, l := range logs {
		if shards, ok := b.manifest.Logs[l.ID]; ok {
			if len(shards) != l.Shards {
				return nil, fmt.Errorf("%w: some shards of log %s are missing", ErrDamaged, l.FullName())
			}
			b.logs = append(b.logs, l)
		}
	}
	return b, nil
}

// shards iterates over the shards and their files.
func (b *Backup) shards(yield func(control.ShardRef, []file) bool) {
	for _, l := range b.logs {
		for i, files := range b.manifest.Logs[l.ID] {
			if !yield(control.ShardRef{Log: l.ID, Shard: uint32(i)}, files) {
				return
			}
		}
	}
}

// Summary describes a whole backup.
type Summary struct {
	Cluster string    `json:"cluster"`
	Time    time.Time `json:"time"` // time at which the backup began
	Logs    int       `json:"logs"`
	Shards  int       `json:"shards"`
	Bytes   int64     `json:"bytes"`
	// Memory names the memory logs, of which the backup holds only the settings.
	Memory []string `json:"memory_logs,omitempty"`
	// InStore names the tiered logs whose objects the backup lacks. A restore needs them in the store.
	InStore []string `json:"logs_in_store,omitempty"`
}

// Summary describes the backup.
func (b *Backup) Summary() Summary {
	s := Summary{Cluster: b.manifest.Catalog.Cluster, Time: b.manifest.Time, Logs: len(b.logs)}
	for _, files := range b.shards {
		s.Shards++
		for _, f := range files {
			if !f.InStore {
				s.Bytes += f.Bytes
			}
		}
	}
	for _, l := range b.logs {
		if l.Storage == control.StorageMemory {
			s.Memory = append(s.Memory, l.FullName())
		}
		if slices.ContainsFunc(slices.Concat(b.manifest.Logs[l.ID]...), func(f file) bool { return f.InStore }) {
			s.InStore = append(s.InStore, l.FullName())
		}
	}
	return s
}
