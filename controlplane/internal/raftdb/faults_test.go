// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
)

// faultyDisk makes a member's writes hang or fail.
type faultyDisk struct {
	hung    atomic.Bool
	full    atomic.Bool // entries fail; terms and votes still fit into free pages
	broken  atomic.Bool // terms and votes fail too
	refused atomic.Int64
}

type faultyStore struct {
	raftStore
	*faultyDisk
}

func (d *faultyDisk) wrap(s raftStore) raftStore { return faultyStore{s, d} }

func (d *faultyDisk) admit(fails bool) error {
	for d.hung.Load() {
		time.Sleep(retryPause)
	}
	if fails {
		d.refused.Add(1)
		return syscall.ENOSPC
	}
	return nil
}

func (s faultyStore) StoreLogs(entries []*raft.Log) error {
	if err := s.admit(s.full.Load() || s.broken.Load()); err != nil {
		return err
	}
	return s.raftStore.StoreLogs(entries)
}

func (s faultyStore) SetUint64(key []byte, value uint64) error {
	if err := s.admit(s.broken.Load()); err != nil {
		return err
	}
	return s.raftStore.SetUint64(key, value)
}

// split returns the leader and the other members.
func (l *lab) split() (leader *host, others []*host) {
	l.await("a leader", func() bool {
		leader = l.leader()
		return leader != nil
	})
	return leader, slices.DeleteFunc(slices.Clone(l.hosts), func(h *host) bool { return h == leader })
}

func (l *lab) awaitBehind(asked *host, want ...string) {
	l.t.Helper()
	l.await("the members that are behind", func() bool { return slices.Equal(asked.db.Load().Behind(l.t.Context()), want) })
}

func (l *lab) awaitCaughtUp(h *host, want bool) {
	l.t.Helper()
	l.await("a change of readiness", func() bool { return (h.db.Load().CaughtUp(l.t.Context()) == nil) == want })
}

func TestLeaderWithABadDiskIsReplaced(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(*faultyDisk) *atomic.Bool{
		"hung":   func(d *faultyDisk) *atomic.Bool { return &d.hung },
		"broken": func(d *faultyDisk) *atomic.Bool { return &d.broken },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t, 3)
			bad, others := l.split()
			fault(&bad.disk).Store(true)
			l.write(others[0], "a")
			l.write(bad, "b")
			l.awaitCaughtUp(bad, false)

			fault(&bad.disk).Store(false)
			l.awaitCaughtUp(bad, true)
			others[0].stop()
			l.write(bad, "c")
			l.expect(others[1], "a", "b", "c")
		})
	}
}

func TestMemberWithAFullDiskStandsForNoElection(t *testing.T) {
	t.Parallel()
	l := newLab(t, 3)
	bad, others := l.split()
	bad.disk.full.Store(true)
	l.write(others[0], "a")
	db := bad.db.Load()
	l.await("the refusal of a pre-vote", func() bool {
		to := others[0].self
		err := db.transport.RequestPreVote(raft.ServerID(to.ID), to.raftAddress(), &raft.RequestPreVoteRequest{}, &raft.RequestPreVoteResponse{})
		return errors.Is(err, errDiskUnwell)
	})
}

func TestOnlyVoterOutlastsASlowWrite(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h := l.hosts[0]
	s := l.store(h)
	h.disk.hung.Store(true)
	written := make(chan error, 1)
	go func() { written <- s.SetNode(t.Context(), brokerapi.Node{ID: "a"}) }()
	l.await("the write to stall", h.db.Load().disk.stalled)
	if h.db.Load().transport.sidelined() {
		t.Error("the only voter has stepped aside")
	}
	h.disk.hung.Store(false)
	l.must(<-written)
}

func TestBlockedPortIsReportedAndLosesTheLead(t *testing.T) {
	t.Parallel()
	l := newLab(t, 3)
	blocked, others := l.split()
	blocked.blocked.Store(true)
	l.write(others[0], "a")
	blocked.db.Load().streams.disconnect()
	l.awaitBehind(others[0], blocked.self.ID)
	l.awaitCaughtUp(blocked, false)

	blocked.blocked.Store(false)
	l.awaitCaughtUp(blocked, true)
	l.awaitBehind(others[0])
}

// Raft's backoff grows with each error that it sees, so it must see none while a member is away.
func TestReplicationWaitsForAnAbsentMember(t *testing.T) {
	t.Parallel()
	l := newLab(t, 3)
	leader, others := l.split()
	away, db := others[0], leader.db.Load()
	away.stop()
	req := &raft.AppendEntriesRequest{ProtocolVersion: raft.ProtocolVersionMax, Term: db.raft.CurrentTerm(), PrevLogEntry: 1 << 40}
	sent := make(chan error, 1)
	go func() {
		sent <- db.transport.AppendEntries(raft.ServerID(away.self.ID), away.self.raftAddress(), req, &raft.AppendEntriesResponse{})
	}()
	l.write(leader, "a")
	l.start(away)
	if err := <-sent; err != nil && db.transport.replicatesTo(raft.ServerID(away.self.ID), away.self.raftAddress(), req.Term) {
		t.Fatalf("a request to a member that was away: %v", err)
	}
	l.awaitCaughtUp(away, true)
	if have, _ := away.db.Load().machine.watch(); have != l.store(leader).Head() {
		t.Fatalf("a member that has caught up is at %+v", have)
	}
}

func TestConfigurationIsAdoptedOnlyOnceStored(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h := l.hosts[0]
	l.write(h, "a")
	db := h.db.Load()
	h.disk.full.Store(true)
	l.members.Store(&[]Member{h.self, {ID: "new", Address: h.self.Address}})
	l.await("two failed writes", func() bool { return h.disk.refused.Load() >= 2 })
	if servers := db.servers(); len(servers) != 1 {
		t.Fatalf("Raft uses a configuration that it has not stored: %v", servers)
	}
	h.disk.full.Store(false)
	l.await("the new member", func() bool { return len(db.servers()) == 2 })
}

func TestStoredTermNeverFalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var faults faultyDisk
		d := newDisk(faults.wrap(raft.NewInmemStore()), nil, slog.New(slog.DiscardHandler))
		faults.broken.Store(true)
		var earlier sync.WaitGroup
		earlier.Go(func() { d.raiseTerm(5) })
		synctest.Wait()
		faults.broken.Store(false)
		earlier.Wait()
		d.raiseTerm(7)
		d.raiseTerm(6)
		if term, err := d.GetUint64([]byte(termKey)); term != 7 {
			t.Fatalf("the stored term is %d: %v", term, err)
		}
	})
}

func TestHeartbeatWithANewTermGoesToTheMainGoroutine(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	follower := l.hosts[1]
	db := follower.db.Load()
	l.awaitCaughtUp(follower, true)
	follower.disk.hung.Store(true)
	l.write(l.hosts[0], "a")
	l.await("the main goroutine to stall", db.disk.stalled)
	heartbeat := func(term uint64) error {
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(l.hosts[0].self.ID), Addr: []byte(l.hosts[0].self.raftAddress())}
		req := &raft.AppendEntriesRequest{RPCHeader: header, Term: term}
		return l.hosts[0].db.Load().followers.AppendEntries(raft.ServerID(follower.self.ID), follower.self.raftAddress(), req, &raft.AppendEntriesResponse{})
	}
	l.await("a heartbeat of the current term", func() bool { return heartbeat(db.raft.CurrentTerm()) == nil })
	l.await("the refusal of a new term", func() bool {
		err := heartbeat(db.raft.CurrentTerm() + 1)
		return err != nil && err.Error() == errDiskUnwell.Error()
	})
}

// The fourth member has no vote. It is sent nothing to write, so only the others can tell it the cause.
func TestFullDisksAreNamedAsTheCauseOfAnOutage(t *testing.T) {
	t.Parallel()
	l := newLab(t, 4)
	s := l.store(l.hosts[0])
	for _, h := range l.hosts {
		h.disk.full.Store(true)
	}
	if s.SetNode(t.Context(), brokerapi.Node{ID: "refused"}) == nil {
		t.Fatal("full disks have stored a change")
	}
	voters := l.hosts[0].db.Load().Voters()
	voteless := slices.IndexFunc(l.hosts, func(h *host) bool { return !slices.Contains(voters, h.self.ID) })
	for _, h := range []*host{l.hosts[0], l.hosts[voteless]} {
		l.await("a load that blames the disks", func() bool {
			_, _, err := h.db.Load().Load(t.Context(), store.Head{})
			return errors.Is(err, catalog.ErrUnavailable) && errors.Is(err, ErrDisksFull)
		})
	}

	for _, h := range l.hosts {
		h.disk.full.Store(false)
	}
	l.write(l.hosts[0], "a")
	for _, h := range l.hosts {
		l.await("the disk to count as free", func() bool { return !h.db.Load().disk.full() })
	}
}
