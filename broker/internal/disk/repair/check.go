// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"errors"
	"time"

	"margay.dev/broker/internal/reading/logread"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
)

var errRunChecked = errors.New("one run has been checked")

// check rereads the log at the copy rate, one run of batches per call. The damage that it finds
// becomes the log's flaw, and it waits for the repair.
type check struct {
	running     bool
	next, until uint64        // the sequences that are left to read
	due         time.Duration // when the next run is read
	forMove     bool          // it began during the current move
}

// startCheck begins a check unless one is running.
func (r *Repairer) startCheck() {
	c := &r.check
	if c.running {
		return
	}
	c.running = true
	c.next, c.until = 0, 0
	if log := r.cfg.Log.Opened(); log != nil {
		c.until = log.State().Length
	}
}

// checkReady reports whether the check has a run to read.
func (r *Repairer) checkReady() bool {
	return r.check.running && r.cfg.Log.Opened() != nil && !r.cfg.Log.Flawed()
}

// Checked reports whether the whole log was found intact during the current move.
func (r *Repairer) Checked() bool { return r.check.forMove && !r.check.running }

// AdvanceCheck reads the next run. move is the shard's move, or nil. A leader starts a check if its
// shard is to have fewer copies: no learner reads the log in such a move, so damage could otherwise go
// unnoticed until the intact copies are gone.
func (r *Repairer) AdvanceCheck(move *brokerapi.Move, leading bool) {
	c := &r.check
	if move == nil || len(move.To) >= len(move.From) {
		c.forMove = false
	} else if leading && !c.forMove {
		*c = check{forMove: true} // an earlier check does not count for what it has already read
		r.startCheck()
	}
	if !r.checkReady() {
		return
	}
	now := r.cfg.Boot()
	if now < c.due {
		return
	}
	log := r.cfg.Log.Opened()
	if c.until == 0 { // the log was closed when the check began
		c.until = log.State().Length
	}
	err := storage.Walk(log, c.next, c.until, func(_ uint64, run []byte) error {
		c.due = r.cfg.Peers.Pace(len(run))
		for b := range logread.Batches(run) {
			c.next = b.Sequence() + 1
		}
		return errRunChecked // the replica's loop has other work
	})
	if err == nil {
		c.running = false
	} else if !errors.Is(err, errRunChecked) {
		r.cfg.Log.ReadFailed(err)
		c.due = now + retryPause
	}
}
