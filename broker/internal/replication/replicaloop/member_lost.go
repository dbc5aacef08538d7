// SPDX-License-Identifier: Apache-2.0

package replicaloop

import (
	"errors"
	"fmt"
	"path"

	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
)

// This file keeps batches in doubt in lost/.

// Keep implements [replica.Storage].
func (l *memberLog) Keep(from uint64) error {
	disk, onDisk := l.stored.(*storage.Disk)
	if !onDisk { // a memory log promises nothing after a restart
		return nil
	}
	first, err := logstore.FirstChange(disk, from)
	if err != nil || first == nil {
		return l.check(err)
	}
	dir, state, entry := l.store.Dir, disk.State(), storage.LostName+"/"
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
	l.cluster.ReportKept(brokerapi.Loss{Shard: l.ref, Node: l.cluster.Node, Reason: reason})
	return nil
}
