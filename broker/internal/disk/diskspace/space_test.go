// SPDX-License-Identifier: Apache-2.0

package diskspace

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"margay.dev/wire/control"
)

const reserve = 800

type fakeDisk struct {
	free    uint64
	queries int
	now     time.Time
}

func (d *fakeDisk) Free(string) (uint64, error) {
	d.queries++
	return d.free, nil
}

// newSpace returns a measured Space on which shard 1 belongs to a system log.
func newSpace(free uint64) (*Space, *fakeDisk) {
	d := &fakeDisk{free: free}
	s := New(Config{
		Disk: d, Reserve: reserve, Logger: slog.New(slog.DiscardHandler),
		IsSystem: func(ref control.ShardRef) bool { return ref.Shard == 1 },
		Clock:    func() time.Time { return d.now },
	})
	s.Measure()
	return s, d
}

func TestWritersStopAtTheirLevels(t *testing.T) {
	system := control.ShardRef{Shard: 1}
	for free, want := range map[uint64][4]bool{
		800: {true, true, true, true},
		400: {false, true, true, true},
		399: {false, false, true, true},
		200: {false, false, false, true},
		100: {},
	} {
		s, _ := newSpace(free)
		got := [4]bool{!s.Full(), !s.Exhausted(), s.MayUseReserve(system, LeaderFloor), s.MayUseReserve(system, FollowerFloor)}
		if got != want {
			t.Errorf("with %d bytes free, may write: %v, want %v", free, got, want)
		}
		if s.MayUseReserve(control.ShardRef{}, FollowerFloor) {
			t.Errorf("with %d bytes free, a user's log may use the reserve", free)
		}
	}
}

func TestFullDiskIsNoticedAndRecovers(t *testing.T) {
	s, d := newSpace(1000)
	d.free = 600
	s.Wrote(reserve/2 - 1)
	if s.Full() || d.queries != 1 {
		t.Fatalf("small writes caused %d queries", d.queries)
	}
	s.Wrote(1)
	d.free = 1000
	if !s.Full() {
		t.Fatal("the disk is not full, or was measured again at once")
	}
	d.now = d.now.Add(Interval + 1)
	if !s.KnownFull() || s.Full() {
		t.Fatal("want Full, and only Full, to find the free space")
	}
}

func TestOutageKeepsRecordsInHalfOfTheFreeSpace(t *testing.T) {
	s, d := newSpace(10_000)
	want := func(free uint64, keep bool) {
		t.Helper()
		d.free = free
		s.Measure()
		if s.OutageMayKeep() != keep {
			t.Fatalf("with %d bytes free, keep is %t", free, !keep)
		}
	}
	want(10_000, true)
	want(5001, true)
	want(5000, false)
	s.StopKeeping()
	want(10_000, false)
	s.EndOutage()
	want(5000, true)
}

func TestRefusedDescriptorIsNotCounted(t *testing.T) {
	d := NewDescriptors(1)
	if first, second := d.Take(), d.Take(); first != nil || !errors.Is(second, ErrNoDescriptor) {
		t.Fatalf("got %v and %v", first, second)
	}
	d.Release()
	if err := d.Take(); err != nil || d.Used() != 1 {
		t.Fatalf("got %v with %d in use", err, d.Used())
	}
}
