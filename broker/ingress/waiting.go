// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"time"

	"margay.dev/broker/host"
	"margay.dev/wire"
)

// waitingInterval is the time between two reviews of a lane's unanswered publishes.
const waitingInterval = 400 * time.Millisecond

// waitList holds the publishes of a lane that their shards have not responded to, if the client accepts
// [wire.Waiting]. Without those frames, a client cannot distinguish a slow link between brokers from a
// stall, nor a stall from its own slow upload. lane.mu guards it.
type waitList struct {
	all   map[*host.Request]waiter
	added uint64 // number of publishes so far
	// The values of added at the last two reviews. Publishes up to older have been reported, and those
	// after newer are too young.
	older, newer uint64

	timer *time.Timer
	armed bool
}

type waiter struct {
	shard      host.Ref
	replicated bool
	number     uint64 // its position among the lane's publishes, from 1
}

// beginWait lists a publish before it is submitted.
func (l *lane) beginWait(r *host.Request, shard host.Ref, replicated bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := &l.waiting
	if w.all == nil {
		w.all = map[*host.Request]waiter{}
		w.timer = time.AfterFunc(waitingInterval, l.reportWaits)
	} else if !w.armed {
		w.timer.Reset(waitingInterval)
	}
	w.armed = true
	w.added++
	w.all[r] = waiter{shard: shard, replicated: replicated, number: w.added}
}

// cancelWait removes a publish that its shard did not take.
func (l *lane) cancelWait(r *host.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.waiting.all, r)
}

// reportWaits sends at most one [wire.Waiting] for each shard. A publish is reported once, and again at each
// review while its shard is replicating.
func (l *lane) reportWaits() {
	due, reported := l.reviewWaits()
	for shard, r := range due {
		// Outside the lock, for which shards wait.
		replicating := r.replicated && l.conn.srv.inTransit(shard)
		if replicating || r.number > reported {
			l.sendWaiting(r.Request, replicating)
		}
	}
}

// dueRequest is a publish that has waited for at least waitingInterval.
type dueRequest struct {
	*host.Request
	waiter
}

// reviewWaits returns the newest due publish of each shard, and the highest number that was due before.
func (l *lane) reviewWaits() (due map[host.Ref]dueRequest, reported uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := &l.waiting
	select {
	case <-l.lane.Done():
		return nil, 0 // armed stays set, so that the timer is not started again
	default:
	}
	due = map[host.Ref]dueRequest{}
	for r, x := range w.all {
		if x.number <= w.newer && x.number > due[x.shard].number {
			due[x.shard] = dueRequest{r, x}
		}
	}
	reported = w.older
	w.older, w.newer = w.newer, w.added
	w.armed = len(w.all) > 0
	if w.armed {
		w.timer.Reset(waitingInterval)
	}
	return due, reported
}

// sendWaiting does nothing if the shard has responded meanwhile, because no frame may follow a response.
func (l *lane) sendWaiting(r *host.Request, replicating bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, waits := l.waiting.all[r]; waits {
		_ = l.lane.SendFrame(r.Correlation, &wire.Waiting{Replicating: replicating}) // Flush handles a full or broken lane
	}
}

func (s *Server) inTransit(shard host.Ref) bool {
	p := s.cfg.Peers
	return p != nil && p.InTransit != nil && p.InTransit(shard)
}
