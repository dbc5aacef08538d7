// SPDX-License-Identifier: Apache-2.0

package promote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"margay.dev/kafka/reconcile"
	"margay.dev/node"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/standby"
	"margay.dev/wire/control"
)

// ReportName is the file in the data directory that keeps the [Report].
const ReportName = "promotion.json"

// Report says what a promoted standby may lack. Its times of completeness are on the standby's clock.
type Report struct {
	Cluster string    `json:"cluster"`
	Time    time.Time `json:"time"`
	Drill   bool      `json:"drill,omitempty"`
	// Planned is set if nothing is lost, because the primary has been read-only since ReadOnlyVersion.
	Planned         bool      `json:"planned"`
	ReadOnlyVersion uint64    `json:"read_only_version,omitempty"`
	Handover        string    `json:"handover,omitempty"` // the id in the primary's record
	Logs            int       `json:"logs"`
	CatalogAsOf     time.Time `json:"catalog_as_of"`
	Verified        time.Time `json:"verified"` // see [standby.State.Verified]
	Shards          []Shard   `json:"shards"`   // the one that is furthest behind comes first
	reconcile.Findings
	Warnings []string `json:"warnings,omitempty"`
	// Repeated is set if an earlier run had finished the promotion.
	Repeated bool `json:"repeated,omitempty"`
	// Changes lists what a repeated run has done because of its flags.
	Changes []string `json:"changes,omitempty"`
}

// Shard is the end of one shard's copy.
type Shard struct {
	Log        string `json:"log"`
	Shard      uint32 `json:"shard"`
	NextOffset uint64 `json:"next_offset"` // offset of the first record that may be lost
	// AsOf is a time before which the copy has every committed write. It is zero if there is none.
	AsOf     time.Time `json:"as_of,omitzero"`
	Diverged bool      `json:"diverged,omitempty"`
	Damaged  bool      `json:"damaged,omitempty"` // any record may be lost, so NextOffset is zero
}

func newReport(s *standby.State, now time.Time) *Report {
	r := &Report{Cluster: s.Catalog.Cluster, Time: now.UTC(), Logs: len(s.Logs), CatalogAsOf: s.CatalogAsOf.UTC(), Shards: []Shard{}}
	r.Verified = s.Verified
	for _, shard := range s.Shards {
		if shard.Damaged {
			shard.NextOffset = 0
		}
		r.Shards = append(r.Shards, Shard{shard.Log, shard.Ref.Shard, shard.NextOffset, shard.AsOf.UTC(), shard.Diverged, shard.Damaged})
	}
	slices.SortStableFunc(r.Shards, func(a, b Shard) int { return a.AsOf.Compare(b.AsOf) })
	if s.CatalogDiverged {
		r.warn("The standby had stopped following: %s.", s.Problem)
	}
	var memory []string
	for _, l := range s.Logs {
		if l.Storage == control.StorageMemory {
			memory = append(memory, l.FullName())
		}
	}
	if len(memory) > 0 {
		r.warn("These memory logs start empty: %s.", strings.Join(memory, ", "))
	}
	if slices.ContainsFunc(s.Logs, func(l control.Log) bool { return l.Tiered }) {
		r.warn("The objects of tiered streams are in the data directory: start the node without tier.url.")
	}
	if s.Catalog.Authority == "" {
		r.warn(newCAWarning)
	}
	return r
}

// checkObjects warns of missing objects, and of those beyond a shard's end, which a copy leaves that was catching up.
func (r *Report) checkObjects(ctx context.Context, fsys vfs.FS, dir string, s *standby.State) {
	store := tier.NewDir(fsys, node.DefaultTierDir(dir))
	for _, shard := range s.Shards {
		objects, _ := store.List(ctx, tier.ShardPrefix(shard.Ref.Log, shard.Ref.Shard)) // the store may not exist
		covered, later := shard.ObjectsFrom, false
		for _, o := range objects { // in order of sequence
			name, _ := tier.ParseName(o.Name) // any other file has an empty range
			later = later || name.To > shard.Length
			if name.From <= covered {
				covered = max(covered, name.To)
			}
		}
		if covered < shard.ObjectsTo && !r.Planned { // a switch has copied every object that the primary lists
			r.warn("Older records of shard %d of %s are missing: no object has batch %d.", shard.Ref.Shard, shard.Log, covered)
		}
		if later {
			r.warn("The store has later records of shard %d of %s: run `margay tier recover` before its writers return.", shard.Ref.Shard, shard.Log)
		}
	}
}

func (r *Report) noteRevivals(revivals []standby.Revival) {
	for _, v := range revivals {
		switch v.As {
		case "":
			r.warn("The deleted log %s is left out, because the standby has not kept its settings: use `margay log replay`.", v.Name)
		case v.Name:
			r.warn("The deleted log %s is included.", v.Name)
		default:
			r.warn("The deleted log %s is included as %s, because its name was reused.", v.Name, v.As)
		}
	}
}

// AsOf returns a time before which nothing is lost, or zero if there is none.
func (r *Report) AsOf() time.Time {
	if len(r.Shards) > 0 && r.Shards[0].AsOf.Before(r.CatalogAsOf) {
		return r.Shards[0].AsOf
	}
	return r.CatalogAsOf
}

func (r *Report) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

func (r *Report) write(fsys vfs.FS, dir string) error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return vfs.WriteFile(fsys, filepath.Join(dir, ReportName), append(text, '\n'))
}

// IsDrill reports whether [Drill] has created a data directory.
func IsDrill(fsys vfs.FS, dir string) bool {
	r, err := readReport(fsys, dir)
	return err == nil && r != nil && r.Drill
}

// readReport returns nil if no promotion has begun.
func readReport(fsys vfs.FS, dir string) (*Report, error) {
	r, err := ReadReportFile(fsys, filepath.Join(dir, ReportName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return r, err
}

// ReadReportFile reads a [ReportName], which may have been copied from its directory.
func ReadReportFile(fsys vfs.FS, name string) (*Report, error) {
	text, err := disk.ReadFile(fsys, name)
	if err != nil {
		return nil, err
	}
	r := &Report{}
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return r, nil
}
