// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/catalogtest"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/internal/trust"
	"margay.dev/internal/brokerapi"
	poll "margay.dev/wire/await"
)

// host is an address at which members run, one after the other.
type host struct {
	self Member
	peer trust.Peer // if it has no id, that of self applies
	dir  string
	db   atomic.Pointer[DB]
	stop func()

	disk    faultyDisk
	blocked atomic.Bool // the port refuses other members
	slow    atomic.Bool // its requests leave at 40 kB/s
}

type lab struct {
	t       *testing.T
	hosts   []*host
	members atomic.Pointer[[]Member] // nil while a test changes the voters itself
	log     lockedBuffer
	// peers stands in for certificates. It maps each end of a connection to its [trust.Peer], by address.
	peers sync.Map
}

// lockedBuffer collects the members' logs. Raft may still write after a test has ended.
type lockedBuffer struct {
	mu   sync.Mutex
	text []byte
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.text = append(b.text, p...)
	return len(p), nil
}

func newLab(t *testing.T, n int) *lab {
	l := &lab{t: t}
	t.Cleanup(func() {
		l.log.mu.Lock()
		defer l.log.mu.Unlock()
		if t.Failed() {
			t.Logf("%.20000s", l.log.text)
		}
	})
	for range n {
		h := &host{stop: func() {}}
		web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if db := h.db.Load(); db != nil && !h.blocked.Load() {
				db.Serve(w, r, l.peerAt(r.RemoteAddr))
			} else {
				w.WriteHeader(http.StatusMisdirectedRequest)
			}
		}))
		t.Cleanup(web.Close)
		h.self, h.dir = Member{ID: rand.Text(), Address: web.Listener.Addr().String()}, t.TempDir()
		l.hosts = append(l.hosts, h)
	}
	l.publish()
	l.must(Found(l.hosts[0].dir, l.hosts[0].self, store.Head{}, nil))
	for i, h := range l.hosts {
		if i > 0 {
			l.must(Create(h.dir))
		}
		l.start(h)
	}
	l.await("every member to be added", func() bool {
		return !slices.ContainsFunc(l.hosts, func(h *host) bool {
			db := h.db.Load()
			return len(db.servers()) < n || len(db.Voters()) < n-(n+1)%2
		})
	})
	return l
}

func (l *lab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func (l *lab) publish() {
	var members []Member
	for _, h := range l.hosts {
		members = append(members, h.self)
	}
	l.members.Store(&members)
}

func (l *lab) listMembers(context.Context) ([]Member, error) {
	members := l.members.Load()
	if members == nil {
		return nil, catalog.ErrUnavailable
	}
	return *members, nil
}

func (h *host) options() Options {
	return Options{Dir: h.dir, Self: h.self, Logger: slog.New(slog.DiscardHandler), Dial: func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		return slowWrites{conn, &h.slow}, nil
	}}
}

func (l *lab) start(h *host) {
	o := h.options()
	o.Logger = slog.New(slog.NewTextHandler(&l.log, &slog.HandlerOptions{Level: slog.LevelDebug})).With("host", h.self.Address)
	o.wrapStore = h.disk.wrap
	l.certify(h, &o)
	db, err := Open(o)
	l.must(err)
	h.db.Store(db)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { db.Manage(ctx, l.listMembers) })
	h.stop = func() {
		h.disk.hung.Store(false)
		cancel()
		running.Wait()
		h.db.CompareAndSwap(db, nil)
		db.Close()
	}
	l.t.Cleanup(h.stop)
}

func (l *lab) await(what string, cond func() bool) {
	l.t.Helper()
	poll.Poll{Every: 10 * time.Millisecond}.True(l.t, what, cond)
}

// unowned keeps a store from closing the member.
type unowned struct{ *DB }

func (unowned) Close() error { return nil }

func (l *lab) store(h *host) (s *store.Store) {
	l.await("the catalog to open", func() bool {
		s, _ = store.Open(l.t.Context(), unowned{h.db.Load()}, store.Options{Shared: true})
		return s != nil
	})
	return s
}

// leader returns a member that believes that it leads, or nil.
func (l *lab) leader() *host {
	for _, h := range l.hosts {
		if db := h.db.Load(); db != nil && db.raft.State() == raft.Leader {
			return h
		}
	}
	return nil
}

func (l *lab) write(h *host, name string) {
	s := l.store(h)
	l.await("a write", func() bool { return s.SetNode(l.t.Context(), brokerapi.Node{ID: name}) == nil })
}

func (l *lab) expect(h *host, want ...string) {
	l.t.Helper()
	var got []string
	l.store(h).Cached(func(st *store.State) {
		for _, n := range st.NodeList() {
			got = append(got, n.ID)
		}
	})
	if !slices.Equal(got, want) {
		l.t.Fatalf("the catalog has %v, want %v", got, want)
	}
}

func (l *lab) awaitCopy(h, of *host) {
	l.await("a copy to catch up", func() bool {
		have, _ := h.db.Load().machine.watch()
		return have == l.store(of).Head()
	})
}

func TestConformanceThroughAFollower(t *testing.T) {
	t.Parallel()
	catalogtest.Run(t, func(t *testing.T) catalogtest.Opened {
		l := newLab(t, 2)
		return catalogtest.Opened{Store: l.store(l.hosts[1]), Reopen: func(*testing.T) catalog.Store {
			for _, h := range l.hosts {
				h.stop()
				l.start(h)
			}
			return l.store(l.hosts[1])
		}}
	})
}

func TestAnyMemberMayFailAndIdleMembersWriteNothing(t *testing.T) {
	t.Parallel()
	l := newLab(t, 3)
	names := []string{"a", "b", "c"}
	for i, h := range l.hosts {
		h.stop()
		l.write(l.hosts[(i+1)%3], names[i])
		l.start(h)
		l.expect(h, names[:i+1]...)
	}
	db := l.hosts[0].db.Load()
	l.awaitCopy(l.hosts[0], l.hosts[1])
	l.await("reads that leave the log as it is", func() bool { // an election adds an entry
		before := db.raft.LastIndex()
		for began := time.Now(); time.Since(began) < 3*reportInterval; {
			l.expect(l.hosts[2], names...)
			time.Sleep(reportInterval / 4)
		}
		return db.raft.LastIndex() == before
	})

	s := l.store(l.hosts[0])
	l.hosts[1].stop()
	l.hosts[2].stop()
	if err := s.Refresh(t.Context()); !errors.Is(err, catalog.ErrUnavailable) {
		t.Fatalf("a read without a majority: %v", err)
	}
}

// Of four members, one has no vote. It goes on responding to a leader that has lost its majority.
func TestMemberWithoutAVoteConfirmsNoRead(t *testing.T) {
	t.Parallel()
	l := newLab(t, 4)
	var leader *host
	l.await("a leader with three voters", func() bool {
		leader = l.leader()
		return leader != nil && len(leader.db.Load().Voters()) == 3
	})
	s, voters := l.store(leader), leader.db.Load().Voters()
	for _, h := range l.hosts {
		if h != leader && slices.Contains(voters, h.self.ID) {
			h.stop()
		}
	}
	if err := s.Refresh(t.Context()); !errors.Is(err, catalog.ErrUnavailable) {
		t.Fatalf("a read without a majority: %v", err)
	}
}

func TestOnlyLaterRequestsOfTheTermConfirmARead(t *testing.T) {
	t.Parallel()
	f := newFollowers(nil)
	earlier := f.next(2)
	since := f.next(2)
	expect := func(want bool, after string) {
		t.Helper()
		if got, _ := f.confirmedSince(since, "a", []string{"a", "b", "c"}); got != want {
			t.Fatalf("after %s, confirmed is %t", after, got)
		}
	}
	f.accept("b", earlier)
	expect(false, "a late response to an earlier request")
	f.accept("c", f.next(3))
	expect(false, "a request of another term")
	f.accept("b", f.next(2))
	expect(true, "a later request")
	f.accept("b", earlier)
	expect(true, "responses out of order")
}

func TestRepeatedCommitAppliesOnce(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	db := l.hosts[0].db.Load()
	l.store(l.hosts[0])
	commit := func(base, next store.Head, tag string) error {
		head := `{"version":` + store.NumberKey(next.Version)[19:] + `,"tag":"` + tag + `"}`
		return db.Commit(t.Context(), base, next, []store.Row{{Kind: store.KindCommit, Key: store.NumberKey(next.Version), Value: []byte(head)}})
	}
	first, second := store.Head{Version: 1, Tag: "x"}, store.Head{Version: 2, Tag: "y"}
	l.must(commit(store.Head{}, first, "x"))
	l.must(commit(first, second, "y"))
	l.must(commit(store.Head{}, first, "x"))
	if err := commit(store.Head{}, store.Head{Version: 1, Tag: "z"}, "z"); !errors.Is(err, store.ErrStale) {
		t.Fatalf("another commit on the same base: %v", err)
	}
	if head, _ := db.machine.watch(); head != second {
		t.Fatalf("the head is %+v", head)
	}
}

func TestWipedHostVotesOnlyAsANewMemberWithTheSnapshot(t *testing.T) {
	t.Parallel()
	l := newLab(t, 3)
	a, b, c := l.hosts[0], l.hosts[1], l.hosts[2]
	l.write(a, "before")
	c.stop()
	l.must(os.Remove(filepath.Join(c.dir, logName)))
	if _, err := Open(c.options()); !errors.Is(err, catalog.ErrDamaged) {
		t.Fatalf("a member without its log: %v", err)
	}
	for _, h := range []*host{a, b} { // so that only a snapshot can fill the new member
		l.awaitCopy(h, a)
		r := h.db.Load().raft
		cfg := r.ReloadableConfig()
		cfg.TrailingLogs = 1
		l.must(r.ReloadConfig(cfg))
		l.must(r.Snapshot().Error())
	}
	old := c.self
	c.self.ID, c.dir = rand.Text(), t.TempDir()
	l.must(Create(c.dir))
	l.start(c)
	if conn, err := a.db.Load().streams.Dial(old.raftAddress(), time.Minute); err == nil {
		conn.Close()
		t.Fatal("the new member responds in the name of the old one")
	}
	l.publish()
	l.await("the vote to move", func() bool {
		voters := c.db.Load().Voters()
		return len(voters) == 3 && slices.Contains(voters, c.self.ID)
	})
	l.awaitCopy(c, a)
	a.stop()
	l.write(c, "later")
	l.expect(b, "before", "later")
}

func TestRecoveredMemberPrevailsOverTheOldMajority(t *testing.T) {
	t.Parallel()
	l := newLab(t, 3)
	a, b, c := l.hosts[0], l.hosts[1], l.hosts[2]
	l.write(a, "kept")
	l.awaitCopy(a, a)
	a.stop()
	l.write(b, "lost")
	b.stop()
	c.stop()
	_, err := Recover(a.dir, a.self, time.Now())
	l.must(err)
	l.start(a)
	l.write(a, "new")
	l.start(b)
	if conn, err := b.db.Load().streams.Dial(a.self.raftAddress(), time.Minute); err == nil && b.db.Load().machine.currentEra() == 0 {
		conn.Close()
		t.Fatal("a member of the earlier era reaches the recovered one")
	}
	l.start(c)
	l.await("three voters", func() bool { return len(a.db.Load().Voters()) == 3 })
	l.awaitCopy(b, a)
	l.awaitCopy(c, a)
	a.stop()
	b.stop()
	l.start(b)
	l.expect(b, "kept", "new")
}

func TestDivergedCopyIsReplacedWithTheLeaders(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	a, b := l.hosts[0], l.hosts[1]
	l.write(a, "before")
	l.awaitCopy(b, a)
	m := b.db.Load().machine
	m.mu.Lock()
	m.head.Tag = "another" // as after an election that a rolled-back voter allowed
	clear(m.rows)
	m.mu.Unlock()
	l.write(a, "later")
	l.awaitCopy(b, a)
	want, _, _ := a.db.Load().machine.load(store.Head{})
	if got, _, err := m.load(store.Head{}); err != nil || len(got) != len(want) {
		t.Fatalf("the copy has %d rows of %d: %v", len(got), len(want), err)
	}
}

func TestDamagedEntryIsRefused(t *testing.T) {
	t.Parallel()
	l := newLab(t, 1)
	h := l.hosts[0]
	l.write(h, "a")
	index, _ := h.db.Load().machine.applied()
	h.stop()
	f, err := openFiles(h.dir, h.options().Logger)
	l.must(err)
	var entry raft.Log
	l.must(f.bolt.GetLog(index, &entry))
	entry.Data[len(entry.Data)/2] ^= 1
	l.must(errors.Join(f.bolt.StoreLog(&entry), f.bolt.Close()))
	if _, err := Open(h.options()); !errors.Is(err, catalog.ErrDamaged) {
		t.Fatalf("got %v", err)
	}
}
