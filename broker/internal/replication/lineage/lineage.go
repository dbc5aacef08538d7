// SPDX-License-Identifier: Apache-2.0

// Package lineage detects a data directory that was restored from an older copy. Such a directory has
// forgotten batches and votes that it confirmed, so its replicas must not count towards a majority.
//
// There are two independent detectors:
//
//   - [NewIncarnation] gives each run a [brokerapi.Lineage], by which the control plane and the peers
//     see whether it continues the run that they knew last.
//   - A [Witness] exchanges write counters with the peers. It also finds a snapshot that was taken
//     during the last run, and needs no control plane.
package lineage

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"path"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
)

const (
	lineageName    = "lineage.json"
	maxLineageFile = 4 << 10
)

// savedLineage is the content of the lineage file.
type savedLineage struct {
	brokerapi.Lineage
	Registered bool `json:"registered"` // the branch has ended
	// Checksum covers the lineage, because a changed branch would make the directory count as wiped.
	Checksum string `json:"checksum"`
}

func lineageChecksum(l brokerapi.Lineage) string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(l.StartID(""))))
}

// NewIncarnation returns the identity of this run on dir, with its [brokerapi.Lineage]. random must be
// unique to the run and contain no dot or plus sign.
//
// A missing or damaged lineage file starts a new branch. If the file cannot be written, NewIncarnation
// fails, because a run without a lineage is judged by its start count alone. The exception is a full
// disk, on which the broker must start to free space.
func NewIncarnation(dir *storage.Dir, random string) (brokerapi.Incarnation, error) {
	id := random + countSuffix(dir)
	i := brokerapi.Incarnation{Disk: dir.Disk(), Starts: dir.Starts(), StartID: id}
	saved := readLineage(dir)
	l := saved.Lineage
	if saved.Registered {
		l = brokerapi.Lineage{Since: i.Starts, Branch: random, Base: saved.Branch}
	}
	// An open branch is written again, because the run that wrote it may have failed to flush it.
	switch err := saveLineage(dir, l, false); {
	case err == nil:
		i.StartID = l.StartID(id)
	case !vfs.IsFull(err):
		return brokerapi.Incarnation{}, fmt.Errorf("record this start in the data directory: %w", err)
	}
	return i, nil
}

func saveLineage(dir *storage.Dir, l brokerapi.Lineage, registered bool) error {
	data, err := json.Marshal(savedLineage{Lineage: l, Registered: registered, Checksum: lineageChecksum(l)})
	if err != nil {
		return err
	}
	return vfs.WriteFile(dir.FS(), path.Join(dir.Path(), lineageName), append(data, '\n'))
}

// readLineage returns the saved lineage. If the file is missing or damaged, it returns an ended branch
// without a name, so that the next branch claims no ancestor.
func readLineage(dir *storage.Dir) (saved savedLineage) {
	data, err := vfs.ReadFile(dir.FS(), path.Join(dir.Path(), lineageName), maxLineageFile)
	if err == nil {
		err = json.Unmarshal(data, &saved)
	}
	if err != nil || saved.Checksum != lineageChecksum(saved.Lineage) {
		return savedLineage{Registered: true}
	}
	return saved
}

// EndBranch records that the control plane has registered a run with the given lineage. The next run
// then starts a new branch.
func EndBranch(dir *storage.Dir, l brokerapi.Lineage) error { return saveLineage(dir, l, true) }
