// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/controlplane"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// catalog is the standby's copy of the primary's catalog. It never changes once it is shared.
type catalog struct {
	Format   int                   `json:"format"`
	Created  time.Time             `json:"created"`
	Head     control.CatalogHead   `json:"head"` // read just before Export; zero until the first
	Export   control.CatalogExport `json:"export"`
	Deleted  []DeletedLog          `json:"deleted,omitempty"`
	Diverged string                `json:"diverged,omitempty"` // why the primary's catalog is refused

	logs []control.Log
	// history is the primary's account of how an offered catalog relates to the one that the standby held.
	history control.CatalogHistory
}

// DeletedLog is a log that the primary no longer lists, and whose files the standby still keeps.
type DeletedLog struct {
	ID   batch.LogID `json:"id"`
	Name string      `json:"name"`
	At   time.Time   `json:"at"`
	// Marked is set if the primary has a mark of the deletion. Otherwise the files are never erased.
	Marked bool `json:"marked,omitempty"`
	// Row is the log's last row before the deletion. It may be missing; see [DeletedLog.Settings].
	Row json.RawMessage `json:"row,omitempty"`
}

func readCatalog(fsys vfs.FS, name string) (*catalog, error) {
	text, err := disk.ReadFile(fsys, name)
	if err != nil {
		return nil, err
	}
	c := new(catalog)
	err = json.Unmarshal(text, c)
	if err = errors.Join(checkFormat(c.Format), err); err == nil {
		err = c.decode()
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return c, nil
}

// decode sets the logs from the export.
func (c *catalog) decode() (err error) {
	if err := control.ReadableFormats().Check(controlplane.ExportFormat(&c.Export)); err != nil {
		return fmt.Errorf("the primary's catalog was %w: it %w", storage.ErrNewerFormat, err)
	}
	c.logs, err = controlplane.ExportedLogs(&c.Export)
	return err
}

func (c *catalog) write(r root) error {
	text, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return vfs.WriteFile(r.fsys, r.own(catalogName), text)
}

// shards iterates over the shards that have files.
func (c *catalog) shards(yield func(control.ShardRef, *control.Log) bool) {
	for i := range c.logs {
		l := &c.logs[i]
		for n := 0; n < l.Shards && l.Storage != control.StorageMemory; n++ {
			if !yield(control.ShardRef{Log: l.ID, Shard: uint32(n)}, l) {
				return
			}
		}
	}
}

func (c *catalog) byID() map[batch.LogID]*control.Log {
	logs := make(map[batch.LogID]*control.Log, len(c.logs))
	for i := range c.logs {
		logs[c.logs[i].ID] = &c.logs[i]
	}
	return logs
}

// divergence returns why next is not a later version of c, or "" if it is.
func (c *catalog) divergence(next *catalog) string {
	switch {
	case c.Head.Cluster == "":
		return ""
	case next.Head.RestoredVersion != c.Head.RestoredVersion:
		return "the primary was restored or promoted since the copy was made"
	case next.Head.Version < c.Head.Version:
		return fmt.Sprintf("the primary's catalog has version %d, which is older than the copy's %d", next.Head.Version, c.Head.Version)
	case next.history.Forked:
		return fmt.Sprintf("the primary's catalog has returned to a state before the copy's version %d", c.Head.Version)
	default:
		// The primary forgets old tags, so the logs are checked too.
		for _, d := range c.dropped(next, time.Time{}) {
			if !d.Marked {
				return "the primary lacks the log " + d.Name + ", and has no mark of its deletion"
			}
		}
	}
	held := c.byID()
	for _, l := range next.logs {
		old := held[l.ID]
		overlooked := old == nil && l.Version <= c.Head.Version
		reverted := old != nil && (l.Version < old.Version || l.Shards < old.Shards)
		if overlooked || reverted {
			return "the primary's catalog has another history of the log " + l.FullName()
		}
	}
	return ""
}

// deletedBy returns the deleted logs of next. If next is of another history, it has deleted none of c's.
func (c *catalog) deletedBy(next *catalog, sameHistory bool, now time.Time) []DeletedLog {
	live := next.byID()
	deleted := slices.DeleteFunc(slices.Clone(c.Deleted), func(d DeletedLog) bool { return live[d.ID] != nil })
	if sameHistory {
		deleted = append(deleted, c.dropped(next, now)...)
	}
	return deleted
}

// dropped returns the logs with files that c lists and next does not.
func (c *catalog) dropped(next *catalog, now time.Time) (dropped []DeletedLog) {
	live, marked := next.byID(), map[batch.LogID]bool{}
	for _, id := range next.history.Deleted {
		marked[id] = true
	}
	for _, l := range c.logs {
		if live[l.ID] == nil && l.Storage != control.StorageMemory {
			dropped = append(dropped, DeletedLog{ID: l.ID, Name: l.FullName(), At: now.UTC(), Marked: marked[l.ID], Row: c.rowOf(l.ID)})
		}
	}
	return dropped
}
