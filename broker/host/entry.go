// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"

	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/broker/internal/disk/logstore"
	"margay.dev/broker/internal/replication/replicaloop"
	"margay.dev/storage"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// shardEntry is the host loop's state for one shard that this broker holds or is assigned.
type shardEntry struct {
	replica *replicaloop.Replica // nil while the copy is closed
	member  bool                 // the replica belongs to a replicated shard; otherwise it is a lone copy
	status  replicaloop.Status   // the replica's latest report
	damaged error                // why the copy does not open, or no longer counts

	settings *control.Log // settings that a lone copy runs with
	opening  bool         // a lone copy waits for its generation, or reads its log

	leftover replicaloop.Leftover // what the last replica has left for the next
	retry    logstore.Retry       // next attempt to open or change the closed copy
	changing bool                 // background work is changing the record or the files of the closed copy
	reading  bool                 // background work is reading the files of a lost copy
	removed  bool                 // the files of a retired copy have been removed
}

func (s *shardEntry) inUse() bool { return s.replica != nil || s.opening || s.changing || s.reading }

func (s *shardEntry) close(why *code.Error) {
	if s.replica != nil {
		s.replica.Close(why)
	}
}

func (s *shardEntry) state(dir *storage.Dir) (State, string) {
	switch {
	case s.status.Serving != nil:
		return Open, ""
	case s.damaged != nil:
		return Quarantined, logstore.FaultText(dir, s.damaged)
	case s.status.Waiting != "":
		return Waiting, s.status.Waiting
	case s.member:
		return Opening, "waiting for a majority of its replicas"
	case s.opening || s.retry.Err == nil:
		return Opening, "its log is being read"
	case errors.Is(s.retry.Err, diskspace.ErrNoDescriptor):
		return NoRoom, s.retry.Err.Error()
	}
	return Waiting, s.retry.Err.Error()
}
