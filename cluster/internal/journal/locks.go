// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"context"
	"fmt"

	"margay.dev/client"
	"margay.dev/cluster/internal/history"
)

// The operations on a cache whose keys are locks. A key's value names one attempt to take it.
const lock, unlock, holder = "lock", "unlock", "holder"

func isLockOp(op string) bool { return op == lock || op == unlock || op == holder }

// checkLocks requires that locks exclude, and that no refused or released one is ever in the cache.
func (j *Journal) checkLocks(ctx context.Context, c *client.Client, log string) ([]error, error) {
	l := j.replayLocks(log)
	final := map[string]string{}
	for e, err := range c.Cache(log).List(ctx) {
		if err != nil {
			return l.found, err
		}
		final[e.Key] = string(e.Value)
		l.see(record{log, e.Key, string(e.Value)}, "the final read")
	}
	for key, owner := range l.held {
		if final[key] != *owner.Value {
			l.violate("lock lost: %v holds %.80q, but its final value is %.80q", owner, key, final[key])
		}
	}
	return l.found, nil
}

// locks is the state of a cache's locks at one point of the history.
type locks struct {
	attempts map[record]*call // attempts of the whole history
	held     map[string]*call // by key, from a lock's success until an unlock begins that may take effect
	released map[record]*call // the unlocks that have succeeded
	reported map[record]bool
	found    []error
}

func (j *Journal) replayLocks(log string) *locks {
	l := &locks{attempts: j.writers, held: map[string]*call{}, released: map[record]*call{}, reported: map[record]bool{}}
	for _, e := range j.events[log] {
		owner, succeeds := l.held[e.Key], e.outcome == history.Acked
		switch {
		case e.Op == lock && e.end && succeeds:
			if owner != nil {
				l.violate("lock held twice: %v took %.80q, which %v had not released", e.call, e.Key, owner)
			}
			l.held[e.Key] = e.call
		case e.Op == unlock && !e.end && e.outcome != history.Refused:
			if owner != nil && *owner.Value == *e.Value {
				delete(l.held, e.Key)
			}
		case e.Op == unlock && e.end && succeeds:
			l.released[e.record()] = e.call
		case e.Op == holder && !e.end && succeeds && e.result.Value != nil:
			// A read is judged at its beginning, because it may miss a concurrent unlock.
			l.see(record{log, e.Key, *e.result.Value}, e.String())
		}
	}
	return l
}

// see checks a value that a reader found. It reports each value once.
func (l *locks) see(r record, reader string) {
	switch attempt := l.attempts[r]; {
	case l.reported[r]:
	case attempt == nil:
		l.violate("lock never taken: %s found %.80q in %.80q", reader, r.value, r.key)
	case attempt.outcome == history.Refused:
		l.violate("refused lock taken: %v was refused, but %s found it holding %.80q", attempt, reader, r.key)
	case l.released[r] != nil:
		l.violate("released lock taken again: %s found %.80q in %.80q after %v", reader, r.value, r.key, l.released[r])
	default:
		return
	}
	l.reported[r] = true
}

func (l *locks) violate(format string, args ...any) {
	l.found = append(l.found, fmt.Errorf(format, args...))
}
