// SPDX-License-Identifier: Apache-2.0

// Package raftdb stores the catalog's rows on the members of a cluster, replicated by Raft.
//
// The Raft leader plays the part of a database server. Every member sends its loads and commits to
// the leader, which confirms a load with a majority and appends a commit to the log. The state
// machine only compares heads and stores rows, so it knows no rule of the catalog.
//
// A member's id belongs to one directory. A host that loses its files returns under a new id, and
// so cannot break a promise that it has forgotten.
package raftdb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/internal/trust"
	"margay.dev/wire/wait"
)

const (
	// electionTimeout is Raft's timeout for heartbeats, elections and the leader's lease.
	electionTimeout = 500 * time.Millisecond
	// leaderWait is how long requests wait for an election. After that they fail at once.
	leaderWait = 3 * time.Second
	retryPause = 25 * time.Millisecond
	// handoverWait bounds the transfer of the leadership in [DB.Close].
	handoverWait = 300 * time.Millisecond
	// snapshotEntries is how many entries cause a snapshot, and how many are kept after it.
	snapshotEntries = 1024
)

// Member is a process that has a copy of the catalog.
type Member struct {
	ID       string // random; it identifies the directory
	Address  string // host:port at which [DB.Serve] is served
	Draining bool   // the member is to lose its vote
	Starting bool   // the member's first start may still fail, so it gets no vote yet
}

// Options configure a [DB]. All fields but Seeds and BeforeWrite are required.
type Options struct {
	// Dir was prepared by [Found] or [Create].
	Dir  string
	Self Member
	// Seeds are addresses at which other members may be: the last known ones, and any that the operator gave.
	Seeds []string
	// Dial returns an authenticated and encrypted connection to another member.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Identify describes the server of a connection from Dial.
	Identify func(net.Conn) trust.Peer
	// Welcomed lists the members until this one has received the catalog. It may be empty.
	Welcomed trust.Roll
	Logger   *slog.Logger
	// BeforeWrite is called before each write to the log. If it returns an error, the write fails.
	BeforeWrite func() error

	wrapStore func(raftStore) raftStore // lets tests inject faults
}

// DB is one member's part of the replicated catalog. It implements store.Backend.
type DB struct {
	o         Options
	files     *files
	machine   *machine
	gate      *gate
	book      *addressBook
	streams   *streams
	disk      *disk
	followers *followers
	transport *transport
	raft      *raft.Raft
	http      *http.Client
	roster    roster
	fullDisks fullDisks

	failingSince atomic.Pointer[time.Time] // nil if the latest request reached a leader
	close        func() error
	stopRepairs  func() // waits for them
	relaying     sync.WaitGroup
}

// Open starts the member. It does not wait for a leader.
func Open(o Options) (*DB, error) {
	f, err := openFiles(o.Dir, o.Logger)
	if err != nil {
		return nil, err
	}
	db := &DB{o: o, files: f, machine: newMachine(), book: newAddressBook()}
	db.gate = newGate(o, db.machine, f.members)
	db.streams = newStreams(o, db.gate, db.book)
	db.machine.eraChanged = db.streams.disconnect
	db.http = newHTTPClient(db.gate)
	db.close = sync.OnceValue(db.shutDown)

	cfg := raft.DefaultConfig()
	cfg.LocalID = raft.ServerID(o.Self.ID)
	cfg.Logger = newLogger(o.Logger)
	cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.LeaderLeaseTimeout = 2*electionTimeout, 2*electionTimeout, electionTimeout
	cfg.SnapshotThreshold, cfg.TrailingLogs, cfg.SnapshotInterval = snapshotEntries, snapshotEntries, 15*time.Second
	cfg.ShutdownOnRemove = false
	db.followers = newFollowers(raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: db.streams, Logger: cfg.Logger, MaxPool: 2, Timeout: leaderWait,
		MaxRPCsInFlight: 1, // turns pipelining off, as followers requires
	}))
	db.disk = newDisk(f.bolt, db.streams.closed, o.Logger)
	db.disk.beforeWrite = o.BeforeWrite
	if o.wrapStore != nil {
		db.disk.raftStore = o.wrapStore(f.bolt)
	}
	db.transport = &transport{followers: db.followers, disk: db.disk, self: o.Self.ID, closed: db.streams.closed, inbox: make(chan raft.RPC)}
	if db.raft, err = raft.NewRaft(cfg, db.machine, db.disk, db.disk, f.snapshots, db.transport); err != nil {
		return nil, errors.Join(damaged(o.Dir, err), db.followers.Close(), f.bolt.Close())
	}
	db.gate.doubtLastCommit(db.Voters())
	db.transport.raft.Store(db.raft)
	db.relaying.Go(db.transport.relay)
	repairing, cancel := context.WithCancel(context.Background())
	var repairs sync.WaitGroup
	repairs.Go(func() { db.keepSound(repairing) })
	repairs.Go(func() { db.expelRemoved(repairing) })
	repairs.Go(func() { db.findMembers(repairing) })
	db.stopRepairs = func() {
		cancel()
		repairs.Wait()
	}
	// Lowering the timeout makes Raft check it at once, so an only voter leads without delay. Others
	// lose nothing: a pre-vote does not disturb a leader.
	timeouts := db.raft.ReloadableConfig()
	timeouts.HeartbeatTimeout, timeouts.ElectionTimeout = electionTimeout, electionTimeout
	if err := db.raft.ReloadConfig(timeouts); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}

// Close implements store.Backend. A leader first tries to hand over, which spares the others a timeout.
func (db *DB) Close() error { return db.close() }

func (db *DB) shutDown() error {
	db.stopRepairs()
	if db.raft.State() == raft.Leader && len(db.Voters()) > 1 {
		ctx, cancel := context.WithTimeout(context.Background(), handoverWait)
		_ = await(ctx, db.raft.LeadershipTransfer()) // otherwise the others hold an election
		cancel()
	}
	// Raft waits for its requests, so their connections must be closed first.
	err := db.streams.Close()
	db.relaying.Wait()
	db.http.CloseIdleConnections()
	return errors.Join(err, db.raft.Shutdown().Error(), db.files.bolt.Close())
}

// await waits for a future or the end of ctx. Raft completes the future once it stops leading.
func await(ctx context.Context, f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// lazy defers a call that blocks while Raft's main goroutine does, so that [await] can abandon it.
type lazy func() raft.Future

func (call lazy) Error() error { return call().Error() }

// AwaitCopy waits for a few seconds until a leader has reached this member, now or in an earlier run.
func (db *DB) AwaitCopy(ctx context.Context) error {
	for began := time.Now(); db.raft.LastIndex() == 0; wait.Sleep(ctx, retryPause) {
		if ctx.Err() != nil || time.Since(began) > leaderWait {
			return fmt.Errorf("%w: its leader has not reached this node at %s", catalog.ErrUnavailable, db.o.Self.Address)
		}
	}
	return nil
}

// Voters returns the ids of the members that vote, as far as this member knows.
func (db *DB) Voters() (ids []string) {
	for _, s := range db.servers() {
		if s.Suffrage == raft.Voter {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}

func (db *DB) servers() []raft.Server { return db.raft.GetConfiguration().Configuration().Servers }

// Load implements store.Backend.
func (db *DB) Load(ctx context.Context, since store.Head) ([]store.Row, bool, error) {
	res, _, err := db.askLeader(ctx, request{Load: &since})
	if err != nil {
		return nil, false, db.failure(ctx, err)
	}
	return res.Rows, res.Full, nil
}

// Commit implements store.Backend. It repeats a commit whose response was lost, which is safe
// because the state machine recognizes one that it has applied.
func (db *DB) Commit(ctx context.Context, base, next store.Head, rows []store.Row) error {
	res, sent, err := db.askLeader(ctx, request{Commit: &commit{Base: base, Next: next, Rows: rows}})
	switch {
	case err != nil && sent:
		return fmt.Errorf("%w: %w", catalog.ErrUncertain, cmp.Or(db.checkSpace(), err))
	case err != nil:
		return db.failure(ctx, err)
	case res.Stale:
		return store.ErrStale
	}
	return nil
}

func (db *DB) failure(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if full := db.checkSpace(); full != nil {
		return fmt.Errorf("%w: %w", catalog.ErrUnavailable, full)
	}
	return fmt.Errorf("%w: most of the catalog's voters are down or unreachable (%w): %s", catalog.ErrUnavailable, err, MajorityAdvice)
}

// askLeader repeats a request until a leader serves it. sent reports whether a leader may have
// received it.
func (db *DB) askLeader(ctx context.Context, req request) (res response, sent bool, err error) {
	began := time.Now()
	if since := db.failingSince.Load(); since != nil && req.Load != nil {
		began = *since
	}
	backoff := wait.Backoff{First: retryPause, Max: 4 * retryPause}
	for ctx.Err() == nil {
		tried := time.Now()
		res, err = db.attempt(ctx, req)
		if err == nil {
			db.failingSince.Store(nil)
			return res, true, nil
		}
		if !sent && !errors.Is(err, errNotSent) {
			sent = true
			began = began.Add(time.Since(tried)) // the election for a leader that hung starts only now
		}
		if time.Since(began) > leaderWait || db.raft.State() == raft.Shutdown {
			db.failingSince.Store(&began)
			return res, sent, err
		}
		backoff.Sleep(ctx)
	}
	return res, sent, ctx.Err()
}

// Follow refreshes s whenever this member has applied a commit that s lacks, until ctx ends.
func (db *DB) Follow(ctx context.Context, s *store.Store) {
	for ctx.Err() == nil {
		head, changed := db.machine.watch()
		if head.Version > s.Head().Version && s.Refresh(ctx) != nil {
			wait.Sleep(ctx, electionTimeout)
			continue
		}
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
}

// findAdvice is the remedy for members that do not respond.
const findAdvice = "start the nodes that are down; if their addresses have changed, restart the nodes with --seeds HOST, naming one of them"

// MajorityAdvice is the remedy for a catalog without a majority. Recovery comes last, because it can lose changes.
const MajorityAdvice = findAdvice + "; if most are lost permanently, see `margay node recover --help`"

// SpaceAdvice is the remedy for [ErrDisksFull].
const SpaceAdvice = "free or add space on those nodes; changes resume automatically"
