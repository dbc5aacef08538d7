// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/shardcopy"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// format is the version of a standby's own files.
const format = 1

// record is the durable state of one shard. Times are Unix microseconds on the standby's clock.
type record struct {
	Log   batch.LogID `json:"log"`
	Shard uint32      `json:"shard"`

	Complete shardcopy.Range  `json:"complete"`          // the files that a promotion uses
	Written  *shardcopy.Range `json:"written,omitempty"` // where copying resumes; nil for Complete
	Start    uint64           `json:"start,omitempty"`   // the log's start in Complete; earlier objects are deleted
	// TrimmedTo is the offset at Start, if a full disk made the copy delete ahead of its own entries.
	TrimmedTo uint64 `json:"trimmed_to,omitempty"`

	AsOf int64  `json:"as_of,omitempty"` // Complete has all that was committed before this time
	Link uint64 `json:"link,omitempty"`  // if set, that link's time replaces AsOf

	Damaged  bool   `json:"damaged,omitempty"` // the ranges do not describe the files, which must stay as they are
	Diverged bool   `json:"diverged,omitempty"`
	Problem  string `json:"problem,omitempty"`
}

func (r *record) ref() control.ShardRef { return control.ShardRef{Log: r.Log, Shard: r.Shard} }

func (r *record) written() shardcopy.Range {
	if r.Written == nil {
		return r.Complete
	}
	return *r.Written
}

func (r *record) markDamaged(cause error) {
	r.AsOf, r.Link = 0, 0
	r.Damaged = true
	r.Diverged, r.Problem = true, cause.Error()
}

// header is the part of the ledger that each entry replaces.
type header struct {
	Format      int              `json:"format"`
	Time        int64            `json:"time"`
	CatalogAsOf int64            `json:"catalog_as_of"`
	Links       map[uint64]int64 `json:"links,omitempty"`        // when each link requested its last finished round
	Verified    int64            `json:"verified,omitempty"`     // when the last finished verification began
	Name        string           `json:"name,omitempty"`         // name under which the standby last reported
	KeepDeleted int64            `json:"keep_deleted,omitempty"` // microseconds; see [Options.KeepDeleted]
	Running     bool             `json:"running,omitempty"`
	Full        bool             `json:"full,omitempty"`     // some shards wait for disk space
	Settling    bool             `json:"settling,omitempty"` // [Dir.Settle] may have moved parts of each record's Written
	Problem     string           `json:"problem,omitempty"`
}

// entry is one line of the ledger.
type entry struct {
	header
	Shards []record `json:"shards,omitempty"` // those that have changed
}

func checksum(text []byte) []byte { return fmt.Appendf(nil, "%08x", crc32.ChecksumIEEE(text)) }

func (e entry) line() []byte {
	e.Format = format
	text, _ := json.Marshal(e) // numbers and strings always encode
	return fmt.Appendf(nil, "%s %s\n", checksum(text), text)
}

// ledger holds the flushed positions. Its file only grows until it is replaced, so other processes read
// it without a lock.
type ledger struct {
	header
	shards map[control.ShardRef]record
	damage error // set if a line was lost, so that a shard without a record may have files
}

func readLedger(fsys vfs.FS, name string) (*ledger, error) {
	text, err := disk.ReadFile(fsys, name)
	if err != nil {
		return nil, err
	}
	l, err := parseLedger(text)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return l, nil
}

// parseLedger returns a ledger whose records have their own times, and no links.
func parseLedger(text []byte) (*ledger, error) {
	l := &ledger{shards: map[control.ShardRef]record{}}
	lines := bytes.Split(bytes.TrimSuffix(text, []byte("\n")), []byte("\n"))
	for i, line := range lines {
		sum, body, _ := bytes.Cut(line, []byte(" "))
		if !bytes.Equal(sum, checksum(body)) {
			// Each line is flushed before the next, so only the last can be torn. To stop at an
			// earlier one would truncate flushed batches.
			if i > 0 && i == len(lines)-1 {
				break
			}
			l.loseLine(i + 1)
			continue
		}
		var e entry
		err := json.Unmarshal(body, &e)
		if err = errors.Join(checkFormat(e.Format), err); err != nil {
			return nil, err
		}
		l.apply(e)
	}
	l.unlink()
	return l, nil
}

// loseLine distrusts all records so far, because a damaged line may have replaced any of them.
func (l *ledger) loseLine(number int) {
	l.damage = fmt.Errorf("%w: line %d of the ledger does not match its checksum", shardcopy.ErrDamaged, number)
	for ref, r := range l.shards {
		r.markDamaged(l.damage)
		l.shards[ref] = r
	}
}

// unlink gives each record its own time, because the next run uses the links' ids again.
func (l *ledger) unlink() {
	for ref, r := range l.shards {
		r.AsOf, r.Link = l.asOf(&r), 0
		l.shards[ref] = r
	}
}

func checkFormat(version int) error {
	if version > format {
		return fmt.Errorf("it was %w: its format is %d", storage.ErrNewerFormat, version)
	}
	return nil
}

func (l *ledger) apply(e entry) {
	l.header = e.header
	for _, r := range e.Shards {
		l.shards[r.ref()] = r
	}
}

// record returns the record of one of the catalog's shards. An entry that advances the catalog's time
// also has the new shards, so a shard without a record did not exist then.
func (l *ledger) record(ref control.ShardRef) record {
	if r, ok := l.shards[ref]; ok {
		return r
	}
	return record{Log: ref.Log, Shard: ref.Shard, AsOf: l.CatalogAsOf}
}

func (l *ledger) asOf(r *record) int64 {
	if t, ok := l.Links[r.Link]; ok {
		return t
	}
	return r.AsOf
}

// snapshot returns the contents of a file with one entry.
func (l *ledger) snapshot() []byte {
	return entry{header: l.header, Shards: slices.Collect(maps.Values(l.shards))}.line()
}
