// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/internal/trust"
)

// certify lets the other members identify the connections of a member that is about to start.
func (l *lab) certify(h *host, o *Options) {
	peer, dial := h.peer, o.Dial
	peer.ID = cmp.Or(peer.ID, h.self.ID)
	l.peers.Store(h.self.Address, peer)
	o.Identify = func(conn net.Conn) trust.Peer { return l.peerAt(conn.RemoteAddr().String()) }
	o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err == nil {
			l.peers.Store(conn.LocalAddr().String(), peer)
		}
		return conn, err
	}
}

func (l *lab) peerAt(address string) trust.Peer {
	stored, _ := l.peers.Load(address)
	peer, _ := stored.(trust.Peer)
	return peer
}

// commit makes a change through a member, and waits until the others that run have applied it.
func (l *lab) commit(through *host, change func(*store.Tx)) {
	s := l.store(through)
	l.await("a commit", func() bool {
		return s.Transact(l.t.Context(), func(tx *store.Tx) error { change(tx); return nil }) == nil
	})
	for _, h := range l.hosts {
		l.await("a copy to catch up", func() bool {
			db := h.db.Load()
			return db == nil || db.machine.membershipNow().version >= s.Head().Version
		})
	}
}

// enroll lists the hosts in the catalog, under their addresses.
func (l *lab) enroll(hosts ...*host) {
	l.commit(l.hosts[0], func(tx *store.Tx) {
		for _, h := range hosts {
			tx.PutMember(h.self.Address, store.Member{ID: h.self.ID, Key: h.peer.Key})
		}
	})
}

// remove removes a member from the catalog, and waits until it has left Raft's configuration.
func (l *lab) remove(gone *host) {
	l.hosts = slices.DeleteFunc(l.hosts, func(h *host) bool { return h == gone })
	l.commit(l.hosts[0], func(tx *store.Tx) { tx.RemoveMember(gone.self.Address) })
	l.publish()
	l.await("the removal", func() bool {
		_, listed := find(l.hosts[0].db.Load().servers(), gone.self.ID)
		return !listed
	})
}

func (l *lab) recover(h *host) {
	h.stop()
	_, err := Recover(h.dir, h.self, time.Now())
	l.must(err)
	l.start(h)
}

func (l *lab) refuses(to, from *host) {
	l.t.Helper()
	conn, err := from.db.Load().streams.Dial(to.self.raftAddress(), time.Minute)
	if err == nil {
		conn.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "403") {
		l.t.Fatalf("the stream was not refused: %v", err)
	}
}

func TestRemovedMemberCannotImposeARecoveredCatalog(t *testing.T) {
	t.Parallel()
	l := newLab(t, 3)
	a, b, c := l.hosts[0], l.hosts[1], l.hosts[2]
	l.enroll(a, b, c)
	c.stop()
	l.remove(c)
	l.write(a, "later")
	l.awaitCopy(b, a)
	l.recover(c)
	l.refuses(a, c)
	l.refuses(b, c)

	// Without a leader, a member that starts applies nothing after its snapshot.
	for _, pair := range [][2]*host{{a, b}, {b, a}} { // at most one of them can lead alone
		a.stop()
		b.stop()
		l.start(pair[0])
		l.refuses(pair[0], c)
		l.start(pair[1])
	}
	l.expect(b, "later")
}

func TestMemberThatMissedARemovalSpreadsNoRecoveredCatalog(t *testing.T) {
	t.Parallel()
	l := newLab(t, 5)
	a, away, gone := l.hosts[0], l.hosts[3], l.hosts[4]
	l.enroll(l.hosts...)
	away.stop()
	gone.stop()
	l.remove(gone)
	l.write(a, "later")

	// The leader must not find it, or it would catch up.
	away.peer.ID, away.self.ID = away.self.ID, "unreachable"
	l.start(away)
	l.await("the others to object", func() bool { // on a busy machine, they may respond too late
		return errors.Is(away.db.Load().admitRecovery(t.Context(), trust.Peer{ID: gone.self.ID}, nil, "", 1), trust.ErrRemoved)
	})

	// If nobody objects in time, it takes that catalog, and offers it under its own certificate.
	away.dir, away.self.ID = gone.dir, gone.self.ID
	l.recover(away)
	l.refuses(a, away)
	l.expect(a, "later")
}

func TestRemovalEndsAMembersStreamsAndRequests(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	a, b := l.hosts[0], l.hosts[1]
	l.enroll(a, b)
	conn, err := b.db.Load().streams.Dial(a.self.raftAddress(), time.Minute)
	l.must(err)
	defer conn.Close()
	l.hosts = l.hosts[:1] // Raft's configuration still lists b
	l.commit(a, func(tx *store.Tx) { tx.RemoveMember(b.self.Address) })
	l.must(conn.SetDeadline(time.Now().Add(time.Minute)))
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		t.Errorf("the stream: %v", err)
	}
	if _, err := b.db.Load().send(t.Context(), a.self.raftAddress(), request{State: true}); !errors.Is(err, errNotSent) {
		t.Errorf("a request for the catalog: %v", err)
	}
	if _, err := a.db.Load().streams.Dial(b.self.raftAddress(), time.Minute); !errors.Is(err, trust.ErrRemoved) {
		t.Errorf("a stream to the removed member: %v", err)
	}
}

func TestRemovalOfAVoterThatMayBeUncommittedIsDisregarded(t *testing.T) {
	t.Parallel()
	stored := membershipAt{version: 2}
	stored.before.Removed = map[string]bool{"earlier": true}
	stored.roll.Removed = map[string]bool{"earlier": true, "last": true}
	for voter, want := range map[string]bool{"earlier": true, "last": false} {
		g := newGate(Options{}, newMachine(), stored)
		g.doubtLastCommit([]string{voter})
		if roll := g.roll(); roll.Removed["last"] != want || !roll.Removed["earlier"] {
			t.Errorf("with the voter %s, the removed members are %v", voter, roll.Removed)
		}
	}
}

func TestOnlyListedKeysAndIntroducedMembersConnect(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	a, b := l.hosts[0], l.hosts[1]
	sponsorKey, err := identity.NewMemberKey()
	l.must(err)
	sponsor := trust.Peer{ID: "sponsor", Key: sponsorKey.Public()}
	restart := func(h *host, key string) {
		h.stop()
		h.peer.Key = key
		l.start(h)
	}
	restart(a, "key of a")
	restart(b, "key of b")
	l.commit(a, func(tx *store.Tx) {
		tx.PutMember("a", store.Member{ID: a.self.ID, Key: a.peer.Key})
		tx.PutMember("b", store.Member{ID: b.self.ID, Key: b.peer.Key})
		tx.PutMember("sponsor", store.Member{ID: sponsor.ID, Key: sponsor.Key})
	})
	restart(b, "another key")
	l.refuses(a, b)
	if _, err := a.db.Load().streams.Dial(b.self.raftAddress(), time.Minute); !errors.Is(err, trust.ErrKey) {
		t.Fatalf("a stream to a server with another key: %v", err)
	}

	// At b's address now runs a member that a has not heard of.
	b.stop()
	b.self.ID, b.dir = "newcomer", t.TempDir()
	l.must(Create(b.dir))
	l.start(b)
	l.refuses(a, b)
	in, err := trust.Introduce(trust.Peer{ID: b.self.ID, Key: b.peer.Key}, sponsor, sponsorKey.Signer(), nil)
	l.must(err)
	b.db.Load().gate.stored.Store(&membershipAt{version: 1, roll: trust.Roll{
		Members: map[string]trust.Member{b.self.ID: {Introduction: in}},
	}})
	for _, pair := range [][2]*host{{a, b}, {b, a}} {
		conn, err := pair[0].db.Load().streams.Dial(pair[1].self.raftAddress(), time.Minute)
		l.must(err)
		conn.Close()
	}
}
