// SPDX-License-Identifier: Apache-2.0

package tierrecover

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"

	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// Seed is a prepared change of a shard's files. It has either batches or rows.
type Seed struct {
	generation uint64
	plan       control.ShardRecovery
	taken      bool // guarded by [Service.mu]
	newCore    func() *shard.Core

	batches  []batch.Batch // replace the files
	onlyUpTo *uint64       // if set, files with a record at this offset stay
	setAside bool          // the old files have left the shard's directory

	rows []batch.TierRow // join the manifest in the files

	installed, overtaken atomic.Bool
}

// outcome returns the plan, whose state shows whether the seed is installed.
func (s *Seed) outcome() (control.ShardRecovery, error) {
	plan := s.plan
	if s.overtaken.Load() {
		return plan, errors.New("it has received records during the recovery, and was left as it is: stop its writers, and repeat the recovery")
	}
	if s.installed.Load() {
		plan.State = control.RecoveryDone
	}
	return plan, nil
}

// Ended reports whether [Seed.Install] has nothing left to do. It is safe for concurrent use.
func (s *Seed) Ended() bool { return s.installed.Load() || s.overtaken.Load() }

// Install changes the files of a closed shard. After an error, the caller must call it again before it opens
// the shard.
func (s *Seed) Install(dir *storage.Dir, opts storage.Options) error {
	if s.batches == nil {
		return s.addRows(opts)
	}
	if !s.setAside {
		overtaken, err := s.isOvertaken(opts)
		if overtaken || err != nil {
			s.overtaken.Store(overtaken)
			return err
		}
		if err := dir.SetAsideForRebuild(opts.ID, opts.Shard, s.generation); err != nil {
			return err
		}
		s.setAside = true
	}
	if err := dir.RemoveShard(opts.ID, opts.Shard); err != nil { // what an earlier call has written
		return err
	}
	log, err := storage.Create(opts)
	if err == nil {
		err = appendAndClose(log, s.batches)
	}
	if err == nil {
		err = dir.SetMade(opts.ID, opts.Shard)
	}
	s.installed.Store(err == nil)
	return err
}

// isOvertaken reports whether the files have received records that the operator does not know of.
func (s *Seed) isOvertaken(opts storage.Options) (bool, error) {
	if s.onlyUpTo == nil {
		return false, nil
	}
	core := s.newCore()
	log, _, err := storage.Open(opts, core.Replay)
	if errors.Is(err, storage.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	// A skip is no record. The recovery of another shard of the log causes one.
	end := log.State()
	core.Recovered(end.Length, end.NextOffset, end.NeedsCheckpoint)
	overtaken := core.View().Records(*s.onlyUpTo, end.NextOffset) > 0
	return overtaken, log.Close()
}

func (s *Seed) addRows(opts storage.Options) error {
	core := s.newCore()
	log, _, err := storage.Open(opts, core.Replay)
	if err != nil {
		return err
	}
	var batches []batch.Batch
	if end := log.State(); end.Generation < s.generation { // otherwise an earlier call has appended them
		core.Recovered(end.Length, end.NextOffset, end.NeedsCheckpoint)
		core.BeginAt(shard.LogStart{Sequence: end.StartSequence, Offset: end.StartOffset})
		v := core.View()
		batches = core.Relist(v.LastAppend, shard.Seed{Generation: s.generation, Rows: withRows(v.Manifest, s.rows)})
	}
	err = appendAndClose(log, batches)
	s.installed.Store(err == nil)
	return err
}

// withRows returns a manifest's rows, and those of the others that fit into its holes.
func withRows(m *shard.Manifest, others []batch.TierRow) []batch.TierRow {
	rows := slices.Clone(m.Rows)
	for _, row := range others {
		hole, ok := m.Hole(max(row.FromSequence, m.Start.Sequence))
		if ok && hole.From.Sequence < row.ToSequence && row.ToSequence <= hole.To.Sequence {
			rows = append(rows, row)
		}
	}
	slices.SortFunc(rows, func(a, b batch.TierRow) int { return cmp.Compare(a.FromSequence, b.FromSequence) })
	return rows
}

func appendAndClose(log *storage.Disk, batches []batch.Batch) error {
	err := log.Append(batches...)
	if err == nil {
		_, err = log.Flush()
	}
	return errors.Join(err, log.Close())
}
