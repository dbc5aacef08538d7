// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"margay.dev/wire/wait"
)

// This file finds members whose addresses have changed. Raft's configuration holds the addresses, and only
// a leader can change it. If most voters have moved, they must first find each other without it:
//
//  1. A member that misses the others greets every address that it knows or was given.
//  2. The server's certificate shows which member has that address now. Raft's dialer then uses it.
//  3. Both sides report the addresses that they know, which the next round greets. One address that still
//     works therefore connects all members that know it.
//  4. Once there is a leader, each member commits its own address, as after any other move.
//
// Nothing here affects safety: the gate judges each connection, and a stream names the member that it is for.

const (
	addressHeader = "Margay-Address" // the address that the caller advertises

	findInterval = 500 * time.Millisecond
	// greetWait bounds one greeting, and so a round.
	greetWait = 2 * time.Second
	// A search is logged once it has lasted for searchWarnAfter, and then every searchWarnEvery.
	searchWarnAfter = 5 * time.Second
	searchWarnEvery = time.Minute
)

// addressBook holds what a member knows about addresses in addition to Raft's configuration. Its maps
// are by member id.
type addressBook struct {
	mu       sync.Mutex
	found    map[string]string // where the member has proved its identity
	reported map[string]string // what the member says that it advertises
	hearsay  map[string]string // where another member has found it
}

func newAddressBook() *addressBook {
	return &addressBook{found: map[string]string{}, reported: map[string]string{}, hearsay: map[string]string{}}
}

// resolve returns the address at which to dial a server of Raft's configuration.
func (b *addressBook) resolve(to raft.ServerAddress) Member {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := parseAddress(to)
	if address, ok := b.found[m.ID]; ok {
		m.Address = address
	}
	return m
}

func (b *addressBook) noteFound(m Member) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.found[m.ID] = m.Address
}

// noteFailure drops a found address, which would otherwise hide the configuration's after the next move.
// If it is still right, the next round finds it again.
func (b *addressBook) noteFailure(m Member) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.found[m.ID] == m.Address {
		delete(b.found, m.ID)
	}
}

func (b *addressBook) noteReported(m Member) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if m.Address != "" {
		b.reported[m.ID] = m.Address
	}
}

func (b *addressBook) noteHearsay(addresses map[string]string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.Copy(b.hearsay, addresses)
}

// shared returns the addresses that this member passes on. It omits hearsay, which would circulate for ever.
func (b *addressBook) shared() map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := maps.Clone(b.found)
	maps.Copy(all, b.reported)
	return all
}

// candidates returns every address at which a member may be.
func (b *addressBook) candidates() (addresses []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, known := range []map[string]string{b.found, b.reported, b.hearsay} {
		addresses = slices.AppendSeq(addresses, maps.Values(known))
	}
	return addresses
}

// foundAddresses returns the addresses at which members have proved their identity.
func (b *addressBook) foundAddresses() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Values(b.found))
}

// missesMembers reports whether a changed address could explain this member's state.
func (db *DB) missesMembers() bool {
	if db.raft.State() == raft.Leader {
		return len(db.roster.behind(db.servers(), db.o.Self.ID, time.Now())) > 0
	}
	_, leader := db.raft.LeaderWithID()
	return leader == ""
}

// findMembers greets the known addresses whenever members are missing, until ctx ends.
func (db *DB) findMembers(ctx context.Context) {
	warnAt := time.Now().Add(searchWarnAfter)
	for ; ctx.Err() == nil; wait.Sleep(ctx, findInterval) {
		if !db.missesMembers() {
			warnAt = time.Now().Add(searchWarnAfter)
			continue
		}
		greetings := db.greetAll(ctx)
		if ctx.Err() == nil && time.Now().After(warnAt) {
			warnAt = time.Now().Add(searchWarnEvery)
			db.logSearch(greetings)
		}
	}
}

// greeting is the result of greeting one address.
type greeting struct {
	address string
	id      string // id of the member that has the address; empty if err is set
	err     error
}

func (db *DB) greetAll(ctx context.Context) []greeting {
	// The member's own address is included, because another member may have it now.
	addresses := slices.Concat(db.o.Seeds, db.book.candidates(), []string{db.o.Self.Address})
	for _, s := range db.servers() {
		addresses = append(addresses, parseAddress(s.Address).Address)
	}
	slices.Sort(addresses)
	addresses = slices.Compact(addresses)
	greetings := make([]greeting, len(addresses))
	var greeters sync.WaitGroup
	for i, address := range addresses {
		greeters.Go(func() {
			id, err := db.greet(ctx, address)
			greetings[i] = greeting{address, id, err}
		})
	}
	greeters.Wait()
	return greetings
}

// greet returns the id of the member at an address, and exchanges addresses with it.
func (db *DB) greet(ctx context.Context, address string) (id string, err error) {
	ctx, cancel := context.WithTimeout(ctx, greetWait)
	defer cancel()
	conn, err := db.gate.dial(ctx, address)
	if err != nil {
		return "", err
	}
	defer conn.Close() //nolint:errcheck // the exchange is over
	// A node that stops must not wait for the response of one that is frozen.
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()
	if conn.peer.ID == db.o.Self.ID {
		return conn.peer.ID, nil
	}
	db.book.noteFound(Member{ID: conn.peer.ID, Address: address})
	s := db.gate.askStanding(ctx, conn, address)
	db.book.noteHearsay(s.Addresses)
	db.fullDisks.note(conn.peer.ID, s.DiskFull)
	return conn.peer.ID, nil
}

// logSearch reports the members that a round has not found, with the remedy.
func (db *DB) logSearch(greetings []greeting) {
	found := map[string]bool{db.o.Self.ID: true}
	var failures []error
	for _, g := range greetings {
		switch {
		case g.err != nil:
			failures = append(failures, fmt.Errorf("%s: %w", g.address, g.err))
		case g.address == db.o.Self.Address && g.id != db.o.Self.ID:
			db.o.Logger.Error("another node has the address that this node advertises; restart this node with --advertise HOST", "address", g.address)
		}
		found[g.id] = true
	}
	var missing []string
	for _, s := range db.servers() {
		if m := parseAddress(s.Address); !found[m.ID] {
			missing = append(missing, m.Address)
		}
	}
	if len(missing) > 0 {
		db.o.Logger.Warn("cannot find some nodes: "+findAdvice, "last_addresses", strings.Join(missing, ","), "error", errors.Join(failures...))
	}
}
