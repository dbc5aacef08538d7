// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/internal/trust"
)

// This file applies the rules of package trust to every connection between members.

const (
	// standingPath serves a [standing].
	standingPath       = Prefix + "standing"
	recoveredHeader    = "Margay-Recovered-By" // the id of the member that began the caller's era
	introductionHeader = "Margay-Introduction" // the caller's, in JSON

	// consultWait bounds the wait for the other members' standings. It is well below a stream's timeout.
	consultWait = time.Second
	maxStanding = 1 << 20
	// refusalInterval is the least time between two log lines about refused streams.
	refusalInterval = 30 * time.Second
)

// membership is the part of a machine that decides who is a member.
type membership struct {
	roll        trust.Roll
	before      trust.Roll // the roll before the last commit
	recoveredBy string     // the id of the member that began the era, if known
}

// membershipAt is a membership, with the state of the catalog that it belongs to.
type membershipAt struct {
	membership
	era, version uint64
}

func (m *machine) membershipNow() membershipAt {
	m.mu.Lock()
	defer m.mu.Unlock()
	return membershipAt{m.membership, m.era, m.head.Version}
}

// noteCommit updates the roll after a commit's rows were stored. The caller holds mu.
func (m *machine) noteCommit(written []store.Row) {
	m.membership.before = m.membership.roll
	if slices.ContainsFunc(written, func(r store.Row) bool { return store.InRoll(r.Kind, r.Key) }) {
		m.membership.roll = rollOf(m.rows)
	}
}

func membershipOf(s *snapshot, rows map[rowID]storedRow) membership {
	roll := rollOf(rows)
	return membership{roll: roll, before: roll, recoveredBy: s.RecoveredBy}
}

func rollOf(all map[rowID]storedRow) trust.Roll {
	var rows []store.Row
	for id, r := range all {
		if store.InRoll(id.kind, id.key) {
			rows = append(rows, store.Row{Kind: id.kind, Key: id.key, Value: r.value})
		}
	}
	return store.RollOf(rows)
}

// gate judges the other side of each connection by this member's copy of the catalog.
type gate struct {
	o       Options
	machine *machine
	// stored is the membership at the end of the log, as of the start. The machine begins at the last
	// snapshot, which may be from long before a removal, and moves on only once there is a leader.
	stored     atomic.Pointer[membershipAt]
	lastLogged atomic.Int64 // when the gate last logged, in Unix nanoseconds
}

func newGate(o Options, m *machine, stored membershipAt) *gate {
	g := &gate{o: o, machine: m}
	g.stored.Store(&stored)
	return g
}

// doubtLastCommit disregards the last stored commit if it removes one of the given voters.
//
// A leader proposes a commit only on a head that is committed, so that commit alone may never have
// reached a majority. The voter would then still be a member, and may be needed to elect a leader.
func (g *gate) doubtLastCommit(voters []string) {
	stored := *g.stored.Load()
	if slices.ContainsFunc(voters, func(id string) bool { return stored.roll.Removed[id] && !stored.before.Removed[id] }) {
		stored.roll = stored.before
		g.stored.Store(&stored)
	}
}

func (g *gate) roll() trust.Roll {
	latest := g.machine.membershipNow()
	if stored := g.stored.Load(); stored.era == latest.era && stored.version > latest.version {
		latest = *stored
	}
	if !latest.roll.Lists(g.o.Self.ID) && len(g.o.Welcomed.Members) > 0 { // the copy is older than the admission
		return g.o.Welcomed
	}
	return latest.roll
}

// memberConn is a dialed connection whose server the gate has admitted.
type memberConn struct {
	net.Conn
	peer trust.Peer
}

// dial connects to an address, and refuses a server that is not a member.
func (g *gate) dial(ctx context.Context, address string) (memberConn, error) {
	conn, err := g.o.Dial(ctx, address)
	if err != nil {
		return memberConn{}, err
	}
	peer := g.o.Identify(conn)
	err = g.roll().Admit(peer, nil)
	if errors.Is(err, trust.ErrUnknown) { // it may have joined while this member was away
		err = g.roll().Admit(peer, g.askStanding(ctx, conn, address).Introduction)
	}
	if err != nil {
		return memberConn{}, errors.Join(fmt.Errorf("refused the node at %s: %w", address, err), conn.Close())
	}
	return memberConn{conn, peer}, nil
}

// askStanding returns the standing of a new connection's server, or the zero value.
func (g *gate) askStanding(ctx context.Context, conn net.Conn, address string) standing {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	r, err := newRequest(ctx, Member{Address: address}.raftAddress(), standingPath, g.machine.currentEra(), nil)
	if err != nil {
		return standing{}
	}
	r.Header.Set(addressHeader, g.o.Self.Address)
	deadline, _ := ctx.Deadline()
	if conn.SetDeadline(deadline) != nil || r.Write(conn) != nil {
		return standing{}
	}
	reply, err := http.ReadResponse(bufio.NewReader(conn), r)
	if err != nil {
		return standing{}
	}
	s, err := decodeStanding(reply)
	// Closing reads the rest of the response, so that the connection can be used again.
	if errors.Join(err, reply.Body.Close(), conn.SetDeadline(time.Time{})) != nil {
		return standing{}
	}
	return s
}

func (g *gate) introduction() trust.Introduction { return g.roll().Members[g.o.Self.ID].Introduction }

// describe adds to the request for a stream what the other member's gate needs.
func (g *gate) describe(h http.Header) {
	h.Set(recoveredHeader, g.machine.membershipNow().recoveredBy)
	text, _ := json.Marshal(g.introduction()) // never fails
	h.Set(introductionHeader, string(text))
}

// Roll returns the members, as far as this member knows. It needs no leader.
func (db *DB) Roll() trust.Roll { return db.gate.roll() }

// serveStream hands a connection to Raft, unless the caller is not a member.
func (db *DB) serveStream(w http.ResponseWriter, r *http.Request, from trust.Peer, era uint64) {
	var in trust.Introduction
	_ = json.Unmarshal([]byte(r.Header.Get(introductionHeader)), &in) // a malformed one proves nothing
	var err error
	if era > db.machine.currentEra() { // the caller's snapshot would replace this member's catalog
		err = db.admitRecovery(r.Context(), from, in, r.Header.Get(recoveredHeader), era)
	} else {
		err = db.Roll().Admit(from, in)
	}
	if err == nil {
		db.streams.accept(w, from, era)
		return
	}
	last, now := db.gate.lastLogged.Load(), time.Now().UnixNano()
	if now-last > int64(refusalInterval) && db.gate.lastLogged.CompareAndSwap(last, now) {
		db.o.Logger.Warn("refused a node on the catalog's port", "member", from.ID, "address", r.RemoteAddr, "error", err)
	}
	http.Error(w, "refused the caller: "+err.Error(), http.StatusForbidden)
}

// admitRecovery also consults the other members, because this one may have been away during a removal.
// Those that do not respond are the ones that the recovery has given up for lost.
func (db *DB) admitRecovery(ctx context.Context, from trust.Peer, in trust.Introduction, by string, era uint64) error {
	if err := db.Roll().AdmitRecovery(from, in, by); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, consultWait)
	defer cancel()
	servers := db.servers()
	objections := make([]error, len(servers))
	var asking sync.WaitGroup
	for i, server := range servers {
		if id := string(server.ID); id == db.o.Self.ID || id == from.ID {
			continue
		}
		asking.Go(func() {
			s, err := db.standingOf(ctx, db.book.resolve(server.Address).raftAddress())
			// A member of the new era may have removed its founder since, which takes nothing from the era.
			if err == nil && s.Era < era && (s.Removed[from.ID] || s.Removed[by]) {
				objections[i] = fmt.Errorf("according to %s, %w", parseAddress(server.Address).Address, trust.ErrRemoved)
			}
		})
	}
	asking.Wait()
	return errors.Join(objections...)
}

// standing is what a member reports from its own copy of the catalog, with or without a leader.
type standing struct {
	Era          uint64             `json:"era"`
	Removed      map[string]bool    `json:"removed,omitempty"`
	Introduction trust.Introduction `json:"introduction,omitempty"`
	// Addresses maps ids to the addresses that the member has learned outside the catalog.
	Addresses map[string]string `json:"addresses,omitempty"`
	// DiskFull is set if the member has no space for its copy.
	DiskFull bool `json:"disk_full,omitempty"`
}

func (db *DB) serveStanding(w http.ResponseWriter, r *http.Request, from trust.Peer) {
	db.book.noteReported(Member{ID: from.ID, Address: r.Header.Get(addressHeader)})
	s := standing{Era: db.machine.currentEra(), Removed: db.Roll().Removed, Introduction: db.gate.introduction()}
	s.Addresses = db.book.shared()
	s.DiskFull = db.disk.full()
	_ = json.NewEncoder(w).Encode(s) // fails only if the caller has disconnected
}

func (db *DB) standingOf(ctx context.Context, of raft.ServerAddress) (s standing, err error) {
	r, err := newRequest(ctx, of, standingPath, db.machine.currentEra(), nil)
	if err != nil {
		return s, err
	}
	reply, err := db.http.Do(r)
	if err != nil {
		return s, err
	}
	defer reply.Body.Close()
	return decodeStanding(reply)
}

func decodeStanding(reply *http.Response) (s standing, err error) {
	if reply.StatusCode != http.StatusOK {
		return s, errors.New(reply.Status)
	}
	err = json.NewDecoder(io.LimitReader(reply.Body, maxStanding)).Decode(&s)
	return s, err
}

// expelRemoved closes the streams of each member that is removed, until ctx ends.
func (db *DB) expelRemoved(ctx context.Context) {
	for {
		_, changed := db.machine.watch()
		db.streams.closeRefuted(db.Roll())
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
