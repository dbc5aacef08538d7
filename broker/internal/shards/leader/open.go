// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"margay.dev/broker/internal/delivery/fanout"
	"margay.dev/broker/internal/disk/repair"
	"margay.dev/broker/internal/indexes/shardkeys"
	"margay.dev/broker/internal/reading/shardlog"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file opens and closes a shard. A replica opens one in these steps:
//
//  1. [Loop.Replay] takes the batches from the log's newest checkpoint on. If that is the checkpoint
//     of a state note, [Loop.RestoreNote] follows it.
//  2. [Loop.Attach] checks that the files reach back to the log's committed local start. A shard that
//     has never been written has no log yet, and gets one from [Loop.SetLog] before its first append.
//  3. [Loop.Start] publishes the view.
//  4. A replicated shard calls [Loop.WriteOpening], and waits until that batch has committed. The core
//     of a lone copy appends its opening before its first other batch, so an idle one writes nothing.
//  5. [Loop.Serve] reports the connected sessions to the core. Clients may then reach the shard.
//
// Damage fails the opening; it never yields a shorter or an empty log.

// Replay passes the log's next batch to the core.
func (s *Loop) Replay(b batch.Batch) error { return s.core.Replay(b) }

// RestoreNote is [shard.Core.RestoreNote].
func (s *Loop) RestoreNote(extra []byte) error { return s.core.RestoreNote(extra) }

// Cores returns the shard's core, and an empty one with the same settings. Only a simulation may call it.
func (s *Loop) Cores() (own, empty *shard.Core) { return s.core, shard.New(s.cfg) }

// Attach ends a replay. Only a committed entry moves a log's start or local start, so files that
// begin after both are damage, unless an operator has accepted the loss by a repair or a forced
// promotion.
func (s *Loop) Attach(l storage.Log) error {
	if d, ok := l.(*storage.Disk); ok && !s.cfg.Forced {
		if err := d.CheckStart(batch.LogStart(s.core.View().LocalStart())); err != nil {
			return err
		}
	}
	s.SetLog(l)
	st := l.State()
	s.core.Recovered(st.Length, st.NextOffset, st.NeedsCheckpoint)
	s.core.BeginAt(shard.LogStart{Sequence: st.StartSequence, Offset: st.StartOffset})
	s.core.Repaired(repair.DeletedOffsets(l))
	if d, ok := l.(*storage.Disk); ok {
		for _, g := range d.Gaps() {
			s.core.NoteGap(g.FromSequence, g.ToSequence)
		}
		if len(s.core.View().Skips()) > 0 {
			d.NoteEarlierSkips()
		}
	}
	return nil
}

// SetLog gives the shard the log that its readers and appends use.
func (s *Loop) SetLog(l storage.Log) { s.log.Store(&shardlog.Stored{Log: l}) }

// Start publishes the state that the replay produced.
func (s *Loop) Start() {
	s.publishView()
	v := s.View()
	s.cfg.Tiered = v.Tiered() // the log's entries outrank its settings
	s.openings = s.core.Openings()
	s.startClock(v.LastAppend)
	s.hub = fanout.NewHub(s.Ref.Shard, fanout.Position{Sequence: v.Mark, Offset: v.Ceiling})
	s.retention.nextCheck = s.log.Clock()
}

// WriteOpening builds the generation's opening batches, and calls write with them.
func (s *Loop) WriteOpening(write func([]batch.Batch) error) error {
	s.core.Open(s.Now(), &s.eff)
	defer s.eff.Reset()
	return write(s.eff.Append)
}

// AdoptKeys gives the shard the key index that its replica has built as a follower.
func (s *Loop) AdoptKeys(standby *shardkeys.Standby) { s.keys.Warm = standby.Take(s.keys.Memory) }

// Serve reports to the core which of its sessions are connected. The events go through the inbox, so
// that their effects are performed.
func (s *Loop) Serve() { s.inbox.addSessions(s.factory.Sessions.Connected(s.Ref)) }

// Close refuses new requests with why, unless an earlier call has given a reason. Those in the inbox
// stay there. It is safe for concurrent use.
func (s *Loop) Close(why *code.Error) { s.inbox.close(why) }

// Stop ends a closed shard, and returns the reason given to [Loop.Close]. Requests that the core has
// accepted get an unknown outcome, and those in the inbox are refused. It waits for the background
// work, so the caller may then close or truncate the log.
func (s *Loop) Stop() (why *code.Error) {
	unknown := code.New(code.OutcomeUnknown, "the leader of shard %d stepped down before the request committed", s.Ref.Shard)
	s.core.Step(s.Now(), shard.Lost{Err: unknown}, &s.eff)
	s.respond()
	why = s.inbox.closedBy()
	s.tasks.Stop()
	s.uploads.Stop()
	s.describer.Stop()
	s.refuseQueued(why, func(shard.Event) bool { return true })
	s.publishView()
	s.hub.Close(why)
	s.tasks.Wait()
	s.times.Close()
	s.keys.Release()
	s.reservation.Release()
	s.releaseDedups()
	s.newest.Release()
	s.core.Close()
	return why
}

// SaveKeys writes a stopped shard's key index to the disk, which shortens the next opening.
func (s *Loop) SaveKeys() {
	if s.writer.failure == nil { // otherwise the index may hold batches that the reopened log will not
		s.keys.SaveAtClose(s.view.Load(), s.core)
	}
}

// TakeKeys returns a stopped shard's key index, for its replica to keep current as a follower.
func (s *Loop) TakeKeys() shardkeys.Standby { return s.keys.ToStandby(s.view.Load()) }
