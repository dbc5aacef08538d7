// SPDX-License-Identifier: Apache-2.0

package brokertime

import (
	"testing"
	"time"
)

// suspendingMachine has the three clocks, and counts the system calls.
type suspendingMachine struct {
	wall, monotonic, boot time.Duration
	calls                 int
	during                func() // runs once, right after a system call has read the clock
}

func (m *suspendingMachine) clock() *BootClock {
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

func (m *suspendingMachine) run(d time.Duration) {
	m.monotonic += d
	m.suspend(d)
}

func (m *suspendingMachine) suspend(d time.Duration) {
	m.wall += d
	m.boot += d
}

func TestClockCountsSuspensions(t *testing.T) {
	for name, event := range map[string]func(*suspendingMachine, *BootClock){
		"running":      func(m *suspendingMachine, _ *BootClock) { m.run(time.Millisecond) },
		"a suspension": func(m *suspendingMachine, _ *BootClock) { m.suspend(2 * time.Millisecond) },
		"a step of the wall clock": func(m *suspendingMachine, _ *BootClock) {
			m.wall += time.Hour
		},
		"a suspension that a step hides": func(m *suspendingMachine, _ *BootClock) {
			m.boot += time.Hour
			m.run(maxAge)
		},
		"a suspension during a system call": func(m *suspendingMachine, c *BootClock) {
			m.run(maxAge)
			m.during = func() { m.suspend(time.Hour) }
			c.Now()
		},
		"a thread that is held up": func(m *suspendingMachine, _ *BootClock) {
			m.suspend(time.Hour)
			m.during = func() { m.run(time.Second) }
		},
	} {
		m := &suspendingMachine{wall: 1e18, boot: time.Minute}
		c := m.clock()
		event(m, c)
		if got := c.Now(); got != m.boot {
			t.Errorf("after %s: %v, want %v", name, got, m.boot)
		}
	}
}

func TestClockSeldomCallsTheSystem(t *testing.T) {
	m := &suspendingMachine{}
	c := m.clock()
	for range 10_000 {
		m.run(10 * time.Microsecond)
		c.Now()
	}
	if m.calls != 11 {
		t.Errorf("%d system calls in 100 ms, want 11", m.calls)
	}
}
