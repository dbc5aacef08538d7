// SPDX-License-Identifier: Apache-2.0

package replay

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"

	"margay.dev/internal/brokerapi"
	"margay.dev/node"
	"margay.dev/storage"
	"margay.dev/storage/inspect"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/standby"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// source is what the directories hold together.
type source struct {
	history history // zero if no directory has a catalog
	logs    map[batch.LogID]*sourceLog
}

// history identifies a cluster from one restore or promotion to the next.
type history struct {
	cluster  string
	restored uint64
}

func historyOf(s *brokerapi.Snapshot) history { return history{s.Cluster, s.RestoredVersion} }

// sourceLog is a log that a catalog lists, or that has files.
type sourceLog struct {
	id       batch.LogID
	name     string       // empty if no catalog lists the log
	settings *control.Log // nil if only the name is known
	deleted  bool
	copies   map[uint32][]shardCopy
}

// label returns the log's name, or else its id.
func (l *sourceLog) label() string { return cmp.Or(l.name, l.id.String()) }

func (l *sourceLog) shards() []uint32 { return slices.Sorted(maps.Keys(l.copies)) }

// shardCopy is one replica's files.
type shardCopy struct {
	files   vfs.FS // shows the directory as it is after a replay of the journal
	dataDir string
	dir     string
}

func openSource(fsys vfs.FS, dirs []string) (*source, error) {
	s := &source{logs: map[batch.LogID]*sourceLog{}}
	for _, dir := range dirs {
		if err := s.addCatalog(fsys, dir); err != nil {
			return nil, err
		}
		if err := s.addShards(fsys, dir); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *source) log(id batch.LogID) *sourceLog {
	if s.logs[id] == nil {
		s.logs[id] = &sourceLog{id: id, copies: map[uint32][]shardCopy{}}
	}
	return s.logs[id]
}

func (s *source) addCatalog(fsys vfs.FS, dir string) error {
	catalog, err := node.StoredLogs(dir)
	if errors.Is(err, fs.ErrNotExist) {
		catalog, err = s.readStandby(fsys, dir)
	}
	if errors.Is(err, standby.ErrNotStandby) { // as in lost/, the logs have only their ids
		return nil
	}
	if err != nil {
		return err
	}
	// Generations rank the copies of one history only.
	if s.history != (history{}) && s.history != historyOf(&catalog) {
		return fmt.Errorf("%w: %s is of another cluster than the directories before it, or of another restore of it", ErrMismatch, dir)
	}
	s.history = historyOf(&catalog)
	for _, settings := range catalog.Logs {
		l := s.log(settings.ID)
		if l.settings == nil || l.settings.Version < settings.Version { // a broker's catalog may be behind
			l.name, l.settings, l.deleted = settings.FullName(), &settings, settings.Deleted
		}
	}
	return nil
}

// readStandby returns the catalog of a standby, and adds the deleted logs that it keeps.
func (s *source) readStandby(fsys vfs.FS, dir string) (brokerapi.Snapshot, error) {
	state, err := standby.Read(fsys, dir)
	if err != nil {
		return brokerapi.Snapshot{}, err
	}
	for _, d := range state.Deleted {
		l := s.log(d.ID)
		l.name, l.deleted = d.Name, true
		if l.settings, err = d.Settings(); err != nil {
			return brokerapi.Snapshot{}, err
		}
	}
	return brokerapi.Snapshot{Cluster: state.Catalog.Cluster, RestoredVersion: state.RestoredVersion, Logs: state.Logs}, nil
}

func (s *source) addShards(fsys vfs.FS, dataDir string) error {
	shards := filepath.Join(dataDir, "shards")
	if _, err := fsys.Stat(shards); err != nil {
		return fmt.Errorf("%s is not the directory of a node or a standby: %w", dataDir, err)
	}
	found, err := inspect.Find(fsys, shards)
	if errors.Is(err, storage.ErrNotExist) { // a broker may hold no shard
		return nil
	}
	if err != nil {
		return err
	}
	for _, dir := range found {
		id, badID := batch.ParseLogID(filepath.Base(filepath.Dir(dir)))
		shard, badShard := strconv.ParseUint(filepath.Base(dir), 10, 32)
		if badID != nil || badShard != nil { // an operator's copy, say
			continue
		}
		if fsys, err = storage.ReplayedView(fsys, dir); err != nil {
			return err
		}
		copies := s.log(id).copies
		copies[uint32(shard)] = append(copies[uint32(shard)], shardCopy{files: fsys, dataDir: dataDir, dir: dir})
	}
	return nil
}
