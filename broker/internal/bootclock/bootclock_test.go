// SPDX-License-Identifier: Apache-2.0

package bootclock

import (
	"testing"
	"time"
)

// machine has the three clocks, and counts the system calls.
type machine struct {
	wall, monotonic, boot time.Duration
	calls                 int
	during                func() // runs once, right after a system call has read the clock
}

func (m *machine) clock() *Clock {
	return newClock(func() time.Duration {
		m.calls++
		now := m.boot
		if f := m.during; f != nil {
			m.during = nil
			f()
		}
		return now
	}, func() (wall, monotonic time.Duration) { return m.wall, m.monotonic })
}

func (m *machine) run(d time.Duration) {
	m.monotonic += d
	m.suspend(d)
}

func (m *machine) suspend(d time.Duration) {
	m.wall += d
	m.boot += d
}

func TestClockCountsSuspensions(t *testing.T) {
	for name, event := range map[string]func(*machine, *Clock){
		"running":      func(m *machine, _ *Clock) { m.run(time.Millisecond) },
		"a suspension": func(m *machine, _ *Clock) { m.suspend(2 * time.Millisecond) },
		"a step of the wall clock": func(m *machine, _ *Clock) {
			m.wall += time.Hour
		},
		"a suspension that a step hides": func(m *machine, _ *Clock) {
			m.boot += time.Hour
			m.run(maxAge)
		},
		"a suspension during a system call": func(m *machine, c *Clock) {
			m.run(maxAge)
			m.during = func() { m.suspend(time.Hour) }
			c.Now()
		},
		"a thread that is held up": func(m *machine, _ *Clock) {
			m.suspend(time.Hour)
			m.during = func() { m.run(time.Second) }
		},
	} {
		m := &machine{wall: 1e18, boot: time.Minute}
		c := m.clock()
		event(m, c)
		if got := c.Now(); got != m.boot {
			t.Errorf("after %s: %v, want %v", name, got, m.boot)
		}
	}
}

func TestClockSeldomCallsTheSystem(t *testing.T) {
	m := &machine{}
	c := m.clock()
	for range 10_000 {
		m.run(10 * time.Microsecond)
		c.Now()
	}
	if m.calls != 11 {
		t.Errorf("%d system calls in 100 ms, want 11", m.calls)
	}
}
