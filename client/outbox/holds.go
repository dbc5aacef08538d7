// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"errors"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
)

// holds is the work of a log that has failed or was too slow. Rounds pass over it until its backoff ends, so
// the log's other rows continue. The zero value holds nothing.
type holds struct {
	rows    map[int64]bool // by id; a held row also holds the later rows of its key
	shards  map[uint32]bool
	err     error // the first failure among them
	until   time.Time
	backoff time.Duration
}

func (h *holds) covers(p position) bool { return h.rows[p.id] || h.shards[p.shard] }

func (h *holds) empty() bool { return len(h.rows)+len(h.shards) == 0 }

// at returns the holds that are in force at a time.
func (h *holds) at(now time.Time) holds {
	if now.Before(h.until) {
		return *h
	}
	return holds{}
}

// add holds what a round has left waiting.
func (h *holds) add(o outcome) {
	if h.rows == nil {
		h.rows, h.shards = map[int64]bool{}, map[uint32]bool{}
	}
	if h.err == nil {
		h.err = o.rowErr
	}
	for _, r := range o.rows {
		switch {
		case r.state != waiting:
		case r.late: // the shard is slow
			h.shards[r.shard] = true
		case r.err == nil: // not tried
		case concernsShard(r.err):
			h.shards[r.shard] = true
		default:
			h.rows[r.id] = true
		}
	}
}

// replace ends the holds after a round that was free to retry them, and holds what that round has
// left waiting.
func (h *holds) replace(o outcome, now time.Time) {
	next := holds{backoff: h.backoff}
	for _, r := range o.rows {
		if r.state != waiting && h.covers(r.position) { // as when workers drain a full queue
			next.backoff = 0
		}
	}
	next.add(o)
	if next.empty() {
		*h = holds{}
		return
	}
	next.backoff = doubled(next.backoff)
	next.until = now.Add(next.backoff)
	*h = next
}

// concernsShard reports whether the shard's other rows would probably fail too. A cache at its limit of keys
// still accepts other keys, and a failure in the database concerns only its row.
func concernsShard(err error) bool {
	e, fromMargay := errors.AsType[*client.Error](err)
	return fromMargay && e.Code != code.TooMany
}
