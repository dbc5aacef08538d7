// SPDX-License-Identifier: Apache-2.0

package tier

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// Name identifies the object of one segment. Replicas' files differ, so two uploads of the same
// sequences have different names unless they have the same bytes.
type Name struct {
	Log        batch.LogID
	Shard      uint32
	From, To   uint64 // sequences of the segment; To is exclusive
	Generation uint64 // generation of the leader that uploaded it
	Hash       uint64 // see [HashOf]
}

// NameOf returns the name of a row's object.
func NameOf(log batch.LogID, shard uint32, r batch.TierRow) Name {
	return Name{Log: log, Shard: shard, From: r.FromSequence, To: r.ToSequence, Generation: r.Generation, Hash: r.Hash}
}

// HashOf returns the part of an object's checksum that is in its name: the first 8 bytes.
func HashOf(sum MD5) uint64 { return binary.BigEndian.Uint64(sum[:]) }

// LogPrefix returns the prefix of all objects of a log.
func LogPrefix(log batch.LogID) string { return log.String() + "/" }

// ShardPrefix returns the prefix of all objects of a shard.
func ShardPrefix(log batch.LogID, shard uint32) string {
	return fmt.Sprintf("%s%d/", LogPrefix(log), shard)
}

// String returns the name in the store. A shard's names sort by sequence.
func (n Name) String() string {
	return fmt.Sprintf("%s%020d-%020d-%020d-%016x", ShardPrefix(n.Log, n.Shard), n.From, n.To, n.Generation, n.Hash)
}

// ParseName parses a result of [Name.String]. For any other name, ok is false.
func ParseName(name string) (n Name, ok bool) {
	log, rest, _ := strings.Cut(name, "/")
	id, err := batch.ParseLogID(log)
	if err != nil {
		return Name{}, false
	}
	n.Log = id
	_, err = fmt.Sscanf(rest, "%d/%d-%d-%d-%x", &n.Shard, &n.From, &n.To, &n.Generation, &n.Hash)
	if err != nil || n.From >= n.To || n.String() != name {
		return Name{}, false
	}
	return n, true
}

// unfinishedName returns the name of a file that is renamed to name once it is complete.
func unfinishedName(name string, attempt uint64) string {
	return fmt.Sprintf("%s.%d%s", name, attempt, vfs.TempSuffix)
}

// Unfinished reports whether a listed name is that of an upload in flight or interrupted, and
// returns the name that the object was to get. Nothing refers to such a file.
func Unfinished(listed string) (name string, ok bool) {
	stem, ok := strings.CutSuffix(listed, vfs.TempSuffix)
	dot := strings.LastIndexByte(stem, '.')
	if !ok || dot < 0 {
		return "", false
	}
	if _, err := strconv.ParseUint(stem[dot+1:], 10, 64); err != nil {
		return "", false
	}
	return stem[:dot], true
}

// DescriptionName returns the name of the object that describes a shard and its log. It is outside the
// shard's prefix, so no sweep lists it.
func DescriptionName(log batch.LogID, shard uint32) string {
	return fmt.Sprintf("%sshard-%d.json", LogPrefix(log), shard)
}

// ParseDescriptionName parses a result of [DescriptionName]. For any other name, ok is false.
func ParseDescriptionName(name string) (log batch.LogID, shard uint32, ok bool) {
	id, rest, _ := strings.Cut(name, "/")
	log, err := batch.ParseLogID(id)
	if err == nil {
		_, err = fmt.Sscanf(rest, "shard-%d.json", &shard)
	}
	return log, shard, err == nil && DescriptionName(log, shard) == name
}
