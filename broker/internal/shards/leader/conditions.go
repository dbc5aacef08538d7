// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	// refusalMemory is how long a refusal counts as a condition, if its cause cannot be examined.
	refusalMemory = time.Minute
	// closedPatience is how long an added shard may be closed before that is a condition.
	closedPatience = 10 * time.Second
)

// conditionWatch holds the sources of [Shard.Conditions] that the view lacks. It is safe for concurrent use.
type conditionWatch struct {
	examined    atomic.Pointer[examination] // the latest one, or nil
	producers   atomic.Pointer[refusal]     // the latest producers_full, or nil
	limit       atomic.Pointer[refusal]     // the latest too_many, or nil
	closedSince atomic.Int64                // shard time (us) at which the shard was first seen closed, or 0
}

type refusal struct {
	message string
	at      int64 // shard time (us)
}

// examination holds the conditions that only the loop can find, and the state in which it looked for them.
type examination struct {
	whyFull   string            // empty unless a queue refuses pushes
	overtaken []overtakenCursor // by name; a subscription may hold them
	mark      uint64
	start     uint64
	settings  *control.Log
}

// overtakenCursor is a cursor below the start of a stream.
type overtakenCursor struct {
	name    string
	deleted uint64 // records between the cursor and the start
}

// noteRefusal remembers a response that says that a count is at its limit. err may be nil.
func (s *Shard) noteRefusal(err *code.Error) {
	switch {
	case err == nil:
	case err.Code == code.ProducersFull:
		s.conditions.producers.Store(&refusal{err.Message, s.Now()})
	case err.Code != code.TooMany:
	case s.atMaxKeys(), s.dedupIDsCrowded(): // they have conditions of their own, which end with the remedy
	default:
		s.conditions.limit.Store(&refusal{err.Message, s.Now()})
	}
}

func (s *Shard) atMaxKeys() bool {
	limit, keys := s.describer.Settings.Load().MaxKeys, s.view.Load().Keys
	return limit > 0 && keys != nil && int64(keys.Len()) >= limit
}

func (s *Shard) dedupIDsCrowded() bool { return s.dedups.crowdedUntil.Load() > s.Now() }

// NeedsExamination reports whether [Shard.Examine] could change the conditions. It is false for an idle shard,
// so that the status wakes none.
func (s *Shard) NeedsExamination() bool {
	v, settings, last := s.view.Load(), s.describer.Settings.Load(), s.conditions.examined.Load()
	if last == nil {
		last = &examination{}
	}
	switch {
	case last.mark == v.Mark && last.settings == settings:
		return false
	case last.whyFull != "", len(last.overtaken) > 0:
		return true
	case s.cfg.KeepUnsettled:
		return settings.MaxBytes > 0
	default: // only the start can overtake a cursor; Usage finds one that was created below it
		return !s.cfg.KeepNewest && v.Cursors > 0 && last.start != v.Start.Offset
	}
}

// Examine waits for the shard's loop to update the conditions. After an error, the previous ones remain.
func (s *Shard) Examine(ctx context.Context) error {
	return s.Ask(ctx, func(c *shard.Core) { s.examine(c, shard.UnknownBytes) })
}

// examine runs on the loop. maxUnsettled is the argument of [shard.Core.WhyFull].
func (s *Shard) examine(c *shard.Core, maxUnsettled int64) {
	v := c.View()
	e := &examination{whyFull: c.WhyFull(maxUnsettled), mark: v.Mark, start: v.Start.Offset, settings: s.describer.Settings.Load()}
	for _, x := range c.Cursors() {
		if lost := s.lostBy(&v, x.Offset); lost > 0 {
			e.overtaken = append(e.overtaken, overtakenCursor{x.Name, lost})
		}
	}
	s.conditions.examined.Store(e)
}

// Conditions returns the lasting states in which the shard refuses requests, or has lost records. It does not wait
// for the loop. [Shard.Examine] and [Shard.Usage] update those that depend on it. A cursor for which isReading
// returns true has lost nothing.
func (s *Shard) Conditions(isReading func(cursor string) bool) (all []brokerapi.Condition) {
	w, v, now := &s.conditions, s.view.Load(), s.Now()
	add := func(name, format string, args ...any) {
		all = append(all, brokerapi.Condition{Name: name, Reason: fmt.Sprintf(format, args...)})
	}
	addRefusal := func(name string, r *refusal) {
		if r != nil && now-r.at < refusalMemory.Microseconds() {
			add(name, "shard %d has just refused a request: %s", s.Ref.Shard, r.message)
		}
	}
	if s.atMaxKeys() {
		add(control.ConditionMaxKeys, "the cache refuses new keys: shard %d has reached max_keys (%d); delete keys, or raise max_keys",
			s.Ref.Shard, s.describer.Settings.Load().MaxKeys)
	}
	if s.dedupIDsCrowded() {
		add(control.ConditionDedupIDs, "the dedup ids of shard %d are near their limit, at which it refuses new ones: "+
			"raise max_dedup_ids, or shorten dedup_window", s.Ref.Shard)
	}
	if len(all) > 0 { // their first refusal can precede them, and must not outlast them as a second condition
		w.limit.Store(nil)
	}
	addRefusal(control.ConditionLimitReached, w.limit.Load())
	addRefusal(control.ConditionProducersFull, w.producers.Load())
	if obstacle := s.lagObstacle.Load(); obstacle != nil {
		add(control.ConditionErasureWaits, "the erasure for max_compaction_lag waits in shard %d, and resumes by itself once it fits: %s",
			s.Ref.Shard, obstacle.Message)
	}
	if v.Closed {
		w.closedSince.CompareAndSwap(0, now)
		if now-w.closedSince.Load() >= closedPatience.Microseconds() {
			add(control.ConditionShardClosed, "added shard %d refuses pushes and workers until it has copied the groups of shard 0: "+
				"check with `margay shard list` that shard 0 is served", s.Ref.Shard)
		}
	}
	e := w.examined.Load()
	if e == nil {
		return all
	}
	if e.whyFull != "" {
		add(control.ConditionQueueFull, "%s", e.whyFull)
	}
	for _, x := range e.overtaken {
		if !isReading(x.name) {
			add(control.ConditionRecordsLost, "retention or a trim has deleted up to %d records of shard %d before cursor %q read them: "+
				"`margay lag` lists all such readers, and `margay stream cursor-skip-lost` lets one continue", x.deleted, s.Ref.Shard, x.name)
			break
		}
	}
	return all
}
