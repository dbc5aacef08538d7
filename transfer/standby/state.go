// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"cmp"
	"time"

	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

// silence is the age of its last commit from which a standby counts as not running.
const silence = 10 * time.Second

// State describes the durable copy. Its times are on the standby's clock.
type State struct {
	Catalog         control.CatalogExport // its Generation is at least that of every shard
	RestoredVersion uint64                // restored version of the primary's catalog
	Logs            []control.Log
	CatalogAsOf     time.Time
	CatalogDiverged bool
	Shards          []Shard // shards of all Logs except memory logs
	Deleted         []DeletedLog
	KeepDeleted     time.Duration // setting of the last run; zero if the ledger does not record it

	// Verified is a time since which every byte has matched its checksum, on the disk or on arrival. That
	// excludes the shards that have stopped.
	Verified time.Time

	Name    string // name under which the standby last reported
	Created time.Time
	Running bool
	Full    bool   // some shards wait for disk space
	Problem string // why the catalog is not followed, or why the standby ended
}

// Shard describes the part of a shard's copy that a promotion uses.
type Shard struct {
	Ref                            control.ShardRef
	Log                            string // full name
	Length, NextOffset, Generation uint64
	// The batches from ObjectsFrom up to ObjectsTo are only in objects. Both are zero unless the log is tiered.
	ObjectsFrom, ObjectsTo uint64
	// TrimTo is nonzero if the log still lists objects that the primary has trimmed, and the copy has deleted.
	// It is the offset of that trim.
	TrimTo uint64
	// AsOf is a time before which the primary committed nothing that the copy lacks. It is zero until the
	// first copy is complete.
	AsOf     time.Time
	Diverged bool   // the shard waits for [Resync]
	Damaged  bool   // the files may lack any part of what the other fields describe
	Problem  string // why it is not followed at present
}

// Read describes a standby's directory. The standby may be running.
func Read(fsys vfs.FS, dir string) (State, error) {
	r := root{fsys, dir}
	if err := r.checkStandby(); err != nil {
		return State{}, err
	}
	l, c, err := r.load()
	if err != nil {
		return State{}, err
	}
	return stateOf(l, c), nil
}

func timeOf(micros int64) time.Time {
	if micros == 0 {
		return time.Time{}
	}
	return time.UnixMicro(micros).UTC()
}

func stateOf(l *ledger, c *catalog) State {
	s := State{
		Catalog: c.Export, RestoredVersion: c.Head.RestoredVersion, Logs: c.logs, Deleted: c.Deleted,
		CatalogAsOf: timeOf(l.CatalogAsOf), CatalogDiverged: c.Diverged != "", Created: c.Created,
		Running: l.Running && time.Since(timeOf(l.Time)) < silence, Problem: cmp.Or(l.Problem, c.Diverged),
		Verified: cmp.Or(timeOf(l.Verified), c.Created), Name: l.Name, Full: l.Full,
		KeepDeleted: time.Duration(l.KeepDeleted) * time.Microsecond,
	}
	if l.Full {
		s.Problem = cmp.Or(s.Problem, problemFull)
	}
	for ref, log := range c.shards {
		r := l.record(ref)
		s.Catalog.Generation = max(s.Catalog.Generation, r.written().Generation)
		shard := Shard{
			Ref: ref, Log: log.FullName(), AsOf: timeOf(l.asOf(&r)), Diverged: r.Diverged, Damaged: r.Damaged, Problem: r.Problem,
			Length: r.Complete.Length, NextOffset: r.Complete.Offset, Generation: r.Complete.Generation,
		}
		if log.Tiered {
			shard.ObjectsFrom, shard.ObjectsTo = r.Start, r.Complete.First
			shard.TrimTo = r.TrimmedTo
		}
		s.Shards = append(s.Shards, shard)
	}
	return s
}

// AsOf returns the earliest time of the catalog and the shards. It is zero until the first copy is complete.
func (s *State) AsOf() time.Time {
	earliest := s.CatalogAsOf
	for i := range s.Shards {
		if t := s.Shards[i].AsOf; t.Before(earliest) {
			earliest = t
		}
	}
	return earliest
}

// Report summarizes the state. While a shard has no complete copy, the lag is the standby's age.
func (s *State) Report(now time.Time) control.StandbyReport {
	r := control.StandbyReport{Shards: len(s.Shards), LagSeconds: max(0, now.Sub(cmp.Or(s.AsOf(), s.Created)).Seconds())}
	if s.CatalogDiverged || s.Full {
		r.Fault = s.Problem
	}
	for _, shard := range s.Shards {
		switch {
		case shard.Diverged:
			r.Stopped++
			r.StoppedShards = append(r.StoppedShards, control.StoppedShard{Log: shard.Log, Shard: shard.Ref.Shard, Reason: shard.Problem})
		case shard.AsOf.IsZero():
			r.Copying++
		}
	}
	return r
}
