// SPDX-License-Identifier: Apache-2.0

package brokertime

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"margay.dev/broker/internal/clock/timekeeper"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
)

// machine has a true time, and a wall clock that may be ahead of it.
type machine struct {
	now   time.Time
	ahead time.Duration
}

func newMachine() *machine { return &machine{now: time.Unix(1e9, 0)} }

func (m *machine) pass(d time.Duration) { m.now = m.now.Add(d) }

func (m *machine) start(inCluster bool) *Clock {
	return New(Config{
		Wall: func() time.Time { return m.now.Add(m.ahead) }, Interval: func() time.Time { return m.now },
		InCluster: inCluster, Logger: slog.New(slog.DiscardHandler),
	})
}

func TestStepOfTheWallClockIsNotFollowedAfterARestart(t *testing.T) {
	m, disk := newMachine(), memfs.New(nil)
	if err := disk.MkdirAll("/data"); err != nil {
		t.Fatal(err)
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	c := m.start(false)
	m.ahead = time.Hour
	c.Resume(disk, "/data").Keep(stopped)

	c = m.start(false)
	f := c.Resume(disk, "/data")
	if !c.Time().Equal(m.now) || c.WallAhead() != time.Hour || !c.Wrong() {
		t.Fatalf("the time is %v ahead", c.Time().Sub(m.now))
	}
	m.ahead = 0
	f.Keep(stopped)
	if _, err := disk.Stat(f.path); !errors.Is(err, vfs.ErrNotExist) {
		t.Errorf("the file outlives the step: %v", err)
	}
}

func TestShardTimeRunsSlowUntilTheBrokersCatchesUp(t *testing.T) {
	m := newMachine()
	s := m.start(false).NewShardClock()
	s.Start(m.now.Add(time.Second).UnixMicro(), false)
	for _, want := range []time.Duration{time.Second, time.Second / 2, 0, 0} {
		if ahead := time.UnixMicro(s.Now()).Sub(m.now); ahead != want || s.Skew() != want {
			t.Fatalf("the shard is %v ahead with a skew of %v, want %v", ahead, s.Skew(), want)
		}
		m.pass(50 * time.Second)
	}
}

func TestShardTimeIsHeldUntilAnotherClockIsHeard(t *testing.T) {
	m := newMachine()
	m.ahead = time.Hour
	c := m.start(true)
	if c.HasTime() {
		t.Fatal("the broker does not wait for other clocks")
	}
	m.pass(timekeeper.Patience * time.Microsecond)
	if !c.HasTime() || !c.Unconfirmed() {
		t.Fatal("want an unconfirmed time")
	}
	s, lastAppend := c.NewShardClock(), m.now.Add(-time.Minute).UnixMicro()
	s.Start(lastAppend, true)
	if _, agreed := c.ForPeer(); s.Now() != lastAppend || agreed != 0 {
		t.Fatal("the unconfirmed time is used")
	}
	c.HearPeer("b", m.now.UnixMicro(), m.now.UnixMicro(), c.Steady())
	if s.Now() != lastAppend {
		t.Fatal("the time jumped before the release")
	}
	if held, now := s.Release(); held != lastAppend || now != m.now.UnixMicro() || c.Fault() == "" {
		t.Errorf("the shard is %v ahead; fault %q", time.UnixMicro(s.Now()).Sub(m.now), c.Fault())
	}
}
