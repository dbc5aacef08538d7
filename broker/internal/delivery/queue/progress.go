// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/wait"
)

// progressIfDue is called every [ProgressEvery]. That timer also runs for a quiet lane, whose steps repeat
// refused releases.
func (l *Lane) progressIfDue() {
	l.quietFor += ProgressEvery
	// A consumer judges the expiry of its buffered messages by the shard's time, which comes with each report.
	// Its estimate would fall almost a second behind in a minute.
	held, _ := l.pool.taken()
	if held == 0 && l.quietFor < quietProgressEvery {
		return
	}
	l.quietFor = 0
	l.Progress()
}

// Progress queries the group's position in each shard and queues a Progress frame for each
// response. [Lane.Serve] calls it periodically.
func (l *Lane) Progress() {
	for _, m := range l.members {
		l.mu.Lock()
		asks := m.in && !m.over && !m.asked
		m.asked = m.asked || asks
		l.mu.Unlock()
		if asks {
			m.progress()
		}
	}
}

func (m *member) progress() {
	f := wire.Progress{Shard: m.id, Generation: m.generation}
	ev := &shard.Inspect{Look: func(v *group.View) { f.Next, _ = v.Outstanding(m.lane.group, 0) }}
	to := host.Func(func(a shard.Answer) {
		l := m.lane
		f.Mark = m.shard.View().Ceiling
		l.mu.Lock()
		m.asked = false
		if a.Err == nil && !m.over && !l.closed {
			l.replies = wire.AppendFrame(l.replies, 0, &f)
			l.replies = m.appendTime(l.replies)
		}
		l.mu.Unlock()
		wait.Signal(l.wake)
	})
	ev.To = to
	if m.shard.Post(ev, to) != nil {
		m.lane.mu.Lock()
		m.asked = false // try again next time
		m.lane.mu.Unlock()
	}
}
