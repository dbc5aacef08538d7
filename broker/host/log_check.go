// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"time"

	"margay.dev/storage"
	"margay.dev/wire/batch"
)

var errRunChecked = errors.New("one run has been checked")

// logCheck rereads a replica's log at the copy rate, one run of batches per turn. The damage that it
// finds becomes the log's flaw, and it waits for the repair.
type logCheck struct {
	running     bool
	next, until uint64
	due         time.Duration // on the lease clock
	forMove     bool          // it began during the current move
}

// start begins a check unless one is running.
func (c *logCheck) start(l *replicaLog) {
	if !c.running {
		c.running, c.next, c.until = true, 0, l.State().End.Length
	}
}

// ready reports whether the check has a run to read.
func (c *logCheck) ready(l *replicaLog) bool {
	return c.running && l.disk != nil && l.flaw.Load() == nil
}

// passed reports whether the whole log was found intact during the current move.
func (c *logCheck) passed() bool { return c.forMove && !c.running }

// advanceCheck reads the next run. A leader starts a check if its shard is to have fewer copies: no
// learner reads the log in such a move, so damage could otherwise go unnoticed until the intact
// copies are gone.
func (r *Replica) advanceCheck() {
	c, l := &r.check, &r.log
	if move := r.assigned.Replication.Move; move == nil || len(move.To) >= len(move.From) {
		c.forMove = false
	} else if r.leader != nil && !c.forMove {
		*c = logCheck{forMove: true}
		c.start(l)
	}
	if !c.ready(l) {
		return
	}
	now := r.cluster.cfg.Boot()
	if now < c.due {
		return
	}
	if c.until == 0 { // the log was closed when the check began
		c.until = l.State().End.Length
	}
	err := storage.Walk(l.disk, c.next, c.until, func(_ uint64, run []byte) error {
		for c.due = r.env.Pace(len(run)); len(run) > 0; run = run[batch.Batch(run).Size():] {
			c.next = batch.Batch(run).Sequence() + 1
		}
		return errRunChecked
	})
	if err == nil {
		c.running = false
	} else if !errors.Is(err, errRunChecked) {
		_ = l.check(err) // records the damage or the disk fault
		c.due = now + repairRetry
	}
}

// repairPause returns how long the repair and the check can wait for a turn.
func (r *Replica) repairPause() time.Duration {
	d := time.Hour
	if r.repair.file != "" {
		d = r.repair.due - r.cluster.cfg.Boot()
	}
	if r.check.ready(&r.log) {
		d = min(d, r.check.due-r.cluster.cfg.Boot())
	}
	return d
}
