// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// This file ends the requests of a shard that cannot commit them.

// FlushFailed ends the shard's writes. Unflushed batches may not be on the disk even though reads would
// return them from the page cache, so the replica must reopen the log at its last flushed length.
func (s *Loop) FlushFailed(now int64, err error) {
	s.writer.failure = err
	s.core.Step(now, shard.Lost{Err: code.New(code.OutcomeUnknown, "the disk failed to flush: %w", err)}, &s.eff)
}

// Failure returns the error that has ended the shard's writes, or nil.
func (s *Loop) Failure() error { return s.writer.failure }

// FailRequests ends every client request that waits: with an unknown outcome if the core has seen it,
// and with why if it is still in the inbox.
func (s *Loop) FailRequests(now int64, why *code.Error) {
	unknown := code.New(code.OutcomeUnknown, "%s", why.Message)
	s.core.Step(now, shard.Stalled{Err: unknown}, &s.eff)
	for i, a := range s.eff.Answers { // a success or a conflict could be outdated too
		s.eff.Answers[i] = shard.Answer{To: a.To, Err: unknown}
	}
	s.refuseQueued(why, fromClient)
}
