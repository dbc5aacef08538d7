// SPDX-License-Identifier: Apache-2.0

package lineage

import (
	"encoding/json"
	"errors"
	"hash/crc32"
	"path"
	"strconv"
	"strings"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
)

const (
	countsName    = "writes.json"
	maxCountsFile = 1 << 20
	countPrefix   = "+"
)

// ErrRolledBack means that a peer has proved that the data directory has lost flushed writes.
var ErrRolledBack = errors.New("the data directory was restored from an older snapshot")

// writeCounts is the content of the counts file.
type writeCounts struct {
	Own      uint64               `json:"own"`
	Peers    map[string]peerCount `json:"peers"`
	Checksum uint32               `json:"checksum"` // checksum of the JSON with a zero checksum
}

// peerCount is the last count received from a run of a peer.
type peerCount struct {
	Disk    string `json:"disk"`
	StartID string `json:"start_id"`
	Count   uint64 `json:"count"`
}

func (w writeCounts) encode() []byte {
	data, err := json.Marshal(w)
	if err != nil {
		panic(err) // strings and integers always encode
	}
	return data
}

func (w writeCounts) checksum() uint32 {
	w.Checksum = 0
	return crc32.ChecksumIEEE(w.encode())
}

// readCounts returns the saved counts. It reports false if the file exists and cannot be used.
func readCounts(dir *storage.Dir) (w writeCounts, ok bool) {
	data, err := vfs.ReadFile(dir.FS(), path.Join(dir.Path(), countsName), maxCountsFile)
	if err == nil {
		err = json.Unmarshal(data, &w)
	}
	if err != nil || w.Peers == nil || w.Checksum != w.checksum() {
		return writeCounts{Peers: map[string]peerCount{}}, errors.Is(err, vfs.ErrNotExist)
	}
	return w, true
}

// countSuffix returns the part of a StartID that announces the directory's count, if it is known.
func countSuffix(dir *storage.Dir) string {
	if w, ok := readCounts(dir); ok {
		return countPrefix + strconv.FormatUint(w.Own, 10)
	}
	return ""
}

// countAtStart returns the count that a run announces, and reports whether there is one.
func countAtStart(i brokerapi.Incarnation) (uint64, bool) {
	random, _, _ := strings.Cut(i.StartID, ".")
	_, suffix, _ := strings.Cut(random, countPrefix)
	count, err := strconv.ParseUint(suffix, 10, 64)
	return count, err == nil
}
