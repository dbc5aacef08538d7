// SPDX-License-Identifier: Apache-2.0

package routing

import (
	"context"
	"slices"
	"time"

	"margay.dev/client/internal/link"
)

// assign gives f a broker that no other follower uses, once [spares] allows it. It returns "" if there is
// no such broker, or if ctx has ended.
func (r *Router) assign(ctx context.Context, f *follower) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for ctx.Err() == nil {
		address := r.choose(f)
		if address == "" {
			break
		}
		pause := r.pauseBefore(address)
		if pause > 0 {
			r.awaitChange(ctx, pause)
			continue
		}
		if r.sharedConn(address) == nil {
			r.spares.staggerFrom = time.Now()
		}
		f.address = address
		return address
	}
	return ""
}

// unassign ends f's use of its broker. It returns true if f had followed that broker, and lasted is set.
func (r *Router) unassign(f *follower, lasted bool) (worked bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if f.connected {
		// The other connections may have ended too, so the leader gets its head start.
		r.spares.staggerFrom = time.Now()
		r.spares.postpone(r.waitsFor(f.address).Plus(link.DialStagger))
	}
	f.refusedBy = ""
	if r.sharedConn(f.address) != nil {
		f.refusedBy = f.address
	}
	worked = f.connected && lasted
	if worked {
		f.failed = nil
	} else {
		f.failed = slices.DeleteFunc(f.failed, func(address string) bool {
			return address == f.address || !slices.Contains(r.brokers, address)
		})
		f.failed = append(f.failed, f.address)
	}
	f.address, f.connected, f.outbox = "", false, nil
	r.wakeFollowers()
	return worked
}

// choose returns the best broker for f that no other follower uses, or "" if there is none. The caller holds
// r.mu.
func (r *Router) choose(f *follower) string {
	var best []string
	bestRank := 0
	for _, address := range r.brokers {
		if slices.ContainsFunc(r.followers, func(o *follower) bool { return o.address == address }) {
			continue
		}
		rank := r.rank(f, address)
		if best == nil || rank > bestRank {
			best, bestRank = nil, rank
		}
		if rank == bestRank {
			best = append(best, address)
		}
	}
	if best == nil {
		return ""
	}
	return best[r.cfg.Rand.IntN(len(best))]
}

// rank is higher for a broker to which the client has or will need a connection. The caller holds r.mu.
func (r *Router) rank(f *follower, address string) int {
	conn, failure := r.sharedConn(address), slices.Index(f.failed, address)
	switch {
	case conn != nil && conn.SilentFor(suspectAfter):
		return -2 - len(f.failed)
	case conn != nil && address != f.refusedBy:
		return 4
	case failure >= 0: // a supposed leader may be dead, so all brokers take their turn
		return -1 - failure
	case r.searching(address):
		return 3
	case r.needsLeader(address):
		return 2
	case r.leads(address):
		return 1
	}
	return 0
}

// needsLeader reports whether a broker is the leader that the client has used last. The caller holds r.mu.
func (r *Router) needsLeader(address string) bool { return address == r.usedLeader && r.leads(address) }

// searching reports whether any work waits for the shared connection to a broker. The caller holds r.mu.
func (r *Router) searching(address string) bool {
	l := r.links[sharedKey(address)]
	return l != nil && l.Searching()
}
