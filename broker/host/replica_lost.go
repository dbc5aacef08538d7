// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"fmt"
	"path"
	"time"

	"margay.dev/broker/internal/logread"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file implements [replica.Archive], and reports what is kept in lost/.

// Heartbeats repeat the latest maxKeptReports additions to lost/, each for keptReportTime.
const (
	maxKeptReports = 16
	keptReportTime = 10 * time.Minute
)

type keptReport struct {
	control.Loss
	at time.Duration // when the report was made, on the lease clock
}

func (e replicaEnv) GenerationEnd(generation uint64) control.Position {
	generation, length := e.r.leader.core.GenerationEnd(generation)
	return control.Position{Generation: generation, Length: length}
}

func (l *replicaLog) Keep(from uint64) error {
	disk, onDisk := l.disk.(*storage.Disk)
	if !onDisk { // a memory log promises nothing after a restart
		return nil
	}
	first, err := firstChange(disk, from)
	if err != nil || first == nil {
		return l.check(err)
	}
	dir, state, entry := l.store.dir, disk.State(), storage.LostName+"/"
	if from > state.StartSequence || state.Segments == 1 && state.Bytes <= maxUncommitted {
		var kept string
		kept, err = dir.KeepTail(disk, from)
		entry += path.Base(kept)
	} else if usage, _ := dir.Lost(); usage.Copies >= usage.Limit { // SetAside reports other errors
		err = storage.ErrLostFull
	} else {
		err = l.replace(func() error { return dir.SetAside(l.ref.Log, l.ref.Shard, state.Generation) })
	}
	if errors.Is(err, storage.ErrLostFull) { // not a disk fault; the status reports it
		return err
	}
	if err != nil {
		return l.check(err)
	}
	what := fmt.Sprintf("offsets %d to %d", *first, state.NextOffset-1)
	if *first == state.NextOffset {
		what = "control entries"
	}
	reason := fmt.Sprintf("%s of generation %d are missing from the leader's log and may have been acknowledged; they are kept in %s",
		what, state.Generation, entry)
	l.opts.Logger.Warn(reason, "shard", l.ref.Shard)
	l.cluster.reportKept(control.Loss{Shard: l.ref, Node: l.node, Reason: reason})
	return nil
}

// firstChange returns the base offset of the first batch from a sequence onwards that a client may
// have requested. It returns nil if there are only checkpoints and openings.
func firstChange(log storage.Log, from uint64) (offset *uint64, err error) {
	errFound := errors.New("found")
	err = storage.Walk(log, from, log.State().Length, func(_ uint64, run []byte) error {
		for b := range logread.Batches(run) {
			if !b.IsCheckpoint() && !isOpening(b) {
				offset = new(b.BaseOffset())
				return errFound
			}
		}
		return nil
	})
	if offset != nil {
		err = nil
	}
	return offset, err
}

func isOpening(b batch.Batch) bool {
	entries, err := b.Entries()
	if err != nil || len(entries) != 1 {
		return false
	}
	_, ok := entries[0].(batch.Opening)
	return ok
}

func (c *Cluster) reportKept(loss control.Loss) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.kept = append(c.kept[max(len(c.kept)+1-maxKeptReports, 0):], keptReport{loss, c.cfg.Boot()})
	wait.Signal(c.changed)
}

// recentlyKept returns the additions to lost/ that a heartbeat reports. The caller holds mu.
func (c *Cluster) recentlyKept() (losses []control.Loss) {
	for _, k := range c.kept {
		if c.cfg.Boot()-k.at < keptReportTime {
			losses = append(losses, k.Loss)
		}
	}
	return losses
}
