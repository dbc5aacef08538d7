// SPDX-License-Identifier: Apache-2.0

package diskhealth

import (
	"log/slog"
	"syscall"
	"testing"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/wire/control"
)

var shardRef control.ShardRef

// rig is a broker "a" that leads one shard with the followers "b" and "c".
type rig struct {
	*Monitor
	now        time.Time
	nearlyFull bool
	peers      PeerDisk
}

func newRig() *rig {
	r := &rig{}
	r.Monitor = New(Config{
		Clock: func() time.Time { return r.now }, Logger: slog.New(slog.DiscardHandler),
		NearlyFull: func() bool { return r.nearlyFull }, Describe: error.Error, Recovered: func(time.Duration) {},
	})
	return r
}

func (*rig) Leads(control.ShardRef) (*brokerapi.Replication, bool) {
	return &brokerapi.Replication{Members: []string{"a", "b", "c"}}, true
}

func (r *rig) PeerDisks() map[string]PeerDisk { return map[string]PeerDisk{"b": r.peers, "c": r.peers} }

func TestOnlyLastingWriteErrorsAreFaults(t *testing.T) {
	r := newRig()
	for _, tc := range []struct {
		err               error
		nearlyFull, fault bool
	}{
		{syscall.EIO, true, true},
		{nil, false, false},
		{storage.ErrFull, false, true}, // a quota
		{storage.ErrFull, true, false},
		{storage.ErrPoisoned, false, false},
	} {
		r.nearlyFull = tc.nearlyFull
		r.NoteWrite(shardRef, tc.err)
		if r.Failing() != tc.fault || (r.Unwritable()[shardRef] != "") != tc.fault {
			t.Errorf("%+v: unwritable: %v", tc, r.Unwritable())
		}
	}
}

func TestLongRecoveryIsNotAHang(t *testing.T) {
	r := newRig()
	w := r.NewWatch(shardRef)
	want := func(after time.Duration, hung int) {
		t.Helper()
		r.now = r.now.Add(after)
		if len(r.Hung()) != hung {
			t.Fatalf("hung: %v", r.Hung())
		}
	}
	w.BeginTurn()
	end := w.BeginRecovery()
	want(time.Minute, 0)
	end()
	want(HungAfter-1, 0)
	want(1, 1)
	w.EndTurn(false)
	w.BeginFlush()
	want(HungAfter, 1)
	w.EndFlush()
	want(0, 0)
}

func TestLeaderResignsOnlyIfItsPeersAreFaster(t *testing.T) {
	for peers, want := range map[PeerDisk]bool{
		{Known: true}:                  true,
		{}:                             true,
		{Known: true, Delay: MaxDelay}: false,
	} {
		r := newRig()
		r.peers = peers
		p := r.NewPace()
		r.NewWatch(shardRef).BeginTurn()
		var v Verdict
		for waited := ReviewInterval; waited <= HungAfter; waited += ReviewInterval {
			if len(v.Resign) > 0 {
				t.Fatalf("peers %+v: resigned before %v", peers, waited)
			}
			r.now = r.now.Add(ReviewInterval)
			v = p.Review(r)
		}
		if (len(v.Resign) == 1) != want || r.Slow() != want || !p.Asking() || p.Delay() != MaxDelay {
			t.Errorf("peers %+v: verdict %+v, delay %v", peers, v, p.Delay())
		}
	}
}

func TestPausedProcessDoesNotBlameItsDisk(t *testing.T) {
	r := newRig()
	p := r.NewPace()
	r.NewWatch(shardRef).BeginTurn()
	r.now = r.now.Add(time.Minute)
	if v := p.Review(r); len(v.Resign) > 0 || p.Hung() || p.Delay() != 0 {
		t.Errorf("verdict %+v, delay %v", v, p.Delay())
	}
}

func TestStallsAddUpUnlessTheyAreRare(t *testing.T) {
	for _, tc := range []struct {
		stall, every time.Duration
		slow         bool
	}{
		{4 * time.Second, time.Hour, false},
		{time.Second, 15 * time.Second, false},
		{4 * time.Second, 30 * time.Second, true},
		{1200 * time.Millisecond, 1300 * time.Millisecond, true},
	} {
		var r stallRecord
		for now := ReviewInterval; now < 10*time.Minute; now += ReviewInterval {
			took := now % tc.every
			if took < stallAfter || took > tc.stall {
				took = 0
			}
			r.observe(time.Hour+now, ReviewInterval, took)
			if slow := time.Hour+now < r.slowUntil; slow != tc.slow && (slow || now > 2*time.Minute) {
				t.Fatalf("stalls of %v every %v: slow is %t after %v", tc.stall, tc.every, slow, now)
			}
		}
	}
}
