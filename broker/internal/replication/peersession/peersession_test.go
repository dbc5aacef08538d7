// SPDX-License-Identifier: Apache-2.0

package peersession

import (
	"math"
	"reflect"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/replica"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

var firstRun = brokerapi.Incarnation{Disk: "d", Starts: 1, StartID: "1"}

// rig is broker "a" with the registered peer "b".
type rig struct {
	*Table
	now time.Duration
}

func newRig() *rig {
	r := &rig{now: time.Second}
	r.Table = New(Config{Broker: r, Lock: new(Mutex), Boot: func() time.Duration { return r.now }})
	r.SetNodes("a", []brokerapi.Node{{ID: "a"}, {ID: "b", Incarnation: firstRun}})
	return r
}

func (*rig) WakeLeaders()                     {}
func (*rig) WakeElectors()                    {}
func (*rig) ReachabilityChanged(string, bool) {}
func (*rig) DiskFull() bool                   { return false }

func (*rig) Assignment(control.ShardRef) (brokerapi.Assignment, bool) {
	return brokerapi.Assignment{}, true
}

func (r *rig) connect(outbound bool) (*Session, *fakeLink) {
	l := &fakeLink{}
	return r.Peer("b").Connect(firstRun, outbound, l), l
}

func (r *rig) tick(n int) {
	for range n {
		r.cfg.Lock.Lock()
		r.Tick(func() Ping { return Ping{} })
		r.cfg.Lock.Unlock()
	}
}

type fakeLink struct {
	sent         []replica.Kind
	full, closed bool
	wake         func()
}

func (l *fakeLink) Close() { l.closed = true }

func (l *fakeLink) Send(m *replica.Message) bool {
	if !l.full {
		l.sent = append(l.sent, m.Kind)
	}
	return !l.full
}

func (l *fakeLink) HasCapacity(wake func()) bool {
	l.wake = wake
	return !l.full
}

func TestUnknownAndWipedPeersAreRefused(t *testing.T) {
	r := newRig()
	_, unknown := r.Admit("c", firstRun)
	_, wiped := r.Admit("b", brokerapi.Incarnation{Disk: "other", Starts: 2, StartID: "2"})
	_, same := r.Admit("b", firstRun)
	if unknown == nil || wiped == nil || same != nil {
		t.Errorf("unknown: %v; wiped: %v; same: %v", unknown, wiped, same)
	}
}

func TestSilentPeerIsReportedAndThenDisconnected(t *testing.T) {
	r := newRig()
	in, link := r.connect(false)
	in.HearPing()
	p := r.Peer("b")
	r.tick(unreachableTicks - 1)
	if p.Unreachable() || !p.Status().Alive {
		t.Fatal("the peer is reported too early")
	}
	r.tick(1)
	if !p.Unreachable() || p.Status().Alive || link.closed {
		t.Fatal("want the peer reported and still connected")
	}
	r.tick(disconnectTicks - unreachableTicks + 1)
	if !link.closed || in.Accepts(replica.Ping) {
		t.Fatal("the session stays open")
	}
}

func TestDroppedResponseEndsTheSessionButNotItsLease(t *testing.T) {
	r := newRig()
	in, link := r.connect(false)
	in.HearPing()
	link.full = true
	if in.Respond(&replica.Message{Kind: replica.Refuse}) || !link.closed {
		t.Fatal("the session outlives a dropped response")
	}
	r.now = time.Minute
	r.connect(false)
	if got := r.LastPing(in.ID()); got != time.Second {
		t.Errorf("the last ping is at %v", got)
	}
	r.SetNodes("a", []brokerapi.Node{{ID: "a"}})
	if got := r.LastPing(in.ID()); got != r.now {
		t.Errorf("the last ping of a removed peer is at %v", got)
	}
}

func TestFollowerIsAbsentUntilItsFirstPong(t *testing.T) {
	r, set := newRig(), &brokerapi.Replication{Members: []string{"a", "b", "removed"}}
	want := func(when string, space FollowerSpace) {
		t.Helper()
		if got := r.FollowerSpace(set); got != space {
			t.Errorf("%s: got %+v, want %+v", when, got, space)
		}
	}
	want("without a session", FollowerSpace{LeastSpare: math.MaxInt64, Absent: "b"})
	out, _ := r.connect(true)
	want("without a pong", FollowerSpace{Free: 1, LeastSpare: math.MaxInt64, Absent: "b"})
	out.HearPong(Pong{})
	want("after a pong of 0.14", FollowerSpace{Free: 1, LeastSpare: math.MaxInt64})
	out.HearPong(Pong{DiskSpare: 1024})
	want("after a report", FollowerSpace{Free: 1, LeastSpare: 1024})
	out.Close()
	want("after the session", FollowerSpace{LeastSpare: math.MaxInt64, Absent: "b"})
	set.Lost = []string{"b"}
	want("without its copy", FollowerSpace{LeastSpare: math.MaxInt64})
}

func TestRefusedAnnouncementIsSentOnce(t *testing.T) {
	r := newRig()
	out, link := r.connect(true)
	link.full = true
	out.Announce(control.ShardRef{})
	out.Announce(control.ShardRef{})
	link.full = false
	r.tick(2)
	if want := []replica.Kind{replica.Announce, replica.Ping, replica.Ping}; !slices.Equal(link.sent, want) {
		t.Errorf("sent %v, want %v", link.sent, want)
	}
}

type fakeLeader struct{ grants int }

func (*fakeLeader) Leading() bool { return true }
func (l *fakeLeader) Grant()      { l.grants++ }

func TestHungLeaderLosesItsGrant(t *testing.T) {
	r := newRig()
	out, link := r.connect(true)
	first, second := &fakeLeader{}, &fakeLeader{}
	link.full = true
	out.Shipped(first, false)
	if out.MaySend(second) || first.grants != 0 {
		t.Fatal("a leader may send on a full link")
	}
	link.full = false
	link.wake()
	r.tick(grantTicks - 1)
	if first.grants != 1 || second.grants != 0 {
		t.Fatalf("grants: %d and %d", first.grants, second.grants)
	}
	r.tick(1)
	if second.grants != 1 || !out.MaySend(second) {
		t.Fatal("the second leader still waits")
	}
}

// The fields are part of the peer protocol.
func TestPingAndPongKeepTheirFields(t *testing.T) {
	ping := Ping{Sent: 1, Steady: 2, WriteCount: 3, TestDisk: true}
	want := &replica.Message{Kind: replica.Ping, Sent: 1, Mark: 2, Start: 3, Round: 1}
	if !reflect.DeepEqual(ping.Message(), want) || PingOf(want) != ping {
		t.Errorf("ping: %+v", ping.Message())
	}
	pong := Pong{Sent: 1, Steady: 2, Wall: 3, Agreed: 4, CatalogVersion: 5, Delay: 6 * time.Millisecond, Unfit: true, LacksStore: true, MissedCount: 8, DiskSpare: 9 << 10}
	want = &replica.Message{
		Kind: replica.Pong, Sent: 1, Mark: 2, Start: 3, Received: 4, Written: 5, Position: brokerapi.Position{Generation: 1, Length: 7}, Round: 1, FlushTo: 8,
		Shard: control.ShardRef{Shard: 9},
	}
	if !reflect.DeepEqual(pong.Message(), want) || PongOf(want) != pong {
		t.Errorf("pong: %+v", pong.Message())
	}
}

// lockProbe is a link that counts the messages that are sent while a lock is held.
type lockProbe struct {
	fakeLink
	lock   *Mutex
	locked int
}

func (l *lockProbe) Send(m *replica.Message) bool {
	if l.lock.mu.TryLock() {
		l.lock.mu.Unlock()
	} else {
		l.locked++
	}
	return l.fakeLink.Send(m)
}

func TestPingsAndPongsAreSentWithoutTheLock(t *testing.T) {
	r := newRig()
	link := &lockProbe{lock: r.cfg.Lock}
	r.Peer("b").Connect(firstRun, true, link)
	inbound := r.Peer("b").Connect(firstRun, false, link)
	r.tick(1)
	r.cfg.Lock.Lock()
	inbound.RespondAfterUnlock(Pong{}.Message())
	r.cfg.Lock.Unlock()
	if want := []replica.Kind{replica.Ping, replica.Pong}; !slices.Equal(link.sent, want) || link.locked > 0 {
		t.Errorf("sent %v, of which %d under the lock; want %v", link.sent, link.locked, want)
	}
}

func TestAckThatReportsAFullDiskNeedsTheLock(t *testing.T) {
	s, _ := newRig().connect(true)
	ack := &replica.Message{Kind: replica.Ack, Generation: 2, Position: brokerapi.Position{Generation: 2}, DiskFull: true}
	if s.HearAck(ack) {
		t.Error("the ack was recorded without waking the other leaders")
	}
	s.HearResponse(ack)
	if !s.HearAck(ack) {
		t.Error("a second such ack still needs the lock")
	}
}
