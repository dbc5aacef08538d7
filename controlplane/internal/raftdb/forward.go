// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/internal/trust"
	"margay.dev/wire/wait"
)

const (
	// Prefix is the path below which [DB.Serve] serves.
	Prefix      = "/internal/catalog/v1/"
	requestPath = Prefix + "request"
	streamPath  = Prefix + "raft"

	toHeader  = "Margay-Member" // the id that a stream is meant for
	eraHeader = "Margay-Era"    // the caller's

	maxBody = 1 << 30
	// requestTimeout bounds an attempt that makes no progress. A change of leader ends an attempt sooner.
	requestTimeout = 20 * time.Second
)

// errNotSent marks an attempt that certainly changed nothing.
var errNotSent = errors.New("no leader")

// request is a call of the leader. Exactly one field is set.
type request struct {
	Load   *store.Head `json:"load,omitempty"`
	Commit *commit     `json:"commit,omitempty"`
	Report *report     `json:"report,omitempty"`
	State  bool        `json:"state,omitempty"`
	Behind bool        `json:"behind,omitempty"`
}

type response struct {
	Rows   []store.Row `json:"rows,omitempty"`
	Full   bool        `json:"full,omitempty"`
	Stale  bool        `json:"stale,omitempty"`
	State  *snapshot   `json:"state,omitempty"`
	Behind []string    `json:"behind,omitempty"`
}

func newHTTPClient(g *gate) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, leaderWait)
			defer cancel()
			conn, err := g.dial(ctx, address)
			if err != nil {
				return nil, fmt.Errorf("%w: %w", errNotSent, err)
			}
			return conn, nil
		},
		ResponseHeaderTimeout: leaderWait, IdleConnTimeout: time.Minute,
	}}
}

// attempt sends a request to the leader once.
func (db *DB) attempt(ctx context.Context, req request) (response, error) {
	ctx, cancel := wait.WithStallTimeout(ctx, requestTimeout)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	address, leader := db.raft.LeaderWithID()
	if leader == "" || db.transport.sidelined() {
		return db.search(ctx, req)
	}
	watcher.Go(func() { // a frozen leader never responds
		defer cancel()
		for ctx.Err() == nil && db.stillLeads(leader) {
			wait.Sleep(ctx, 2*retryPause)
		}
	})
	if string(leader) == db.o.Self.ID {
		return db.lead(ctx, req)
	}
	return db.send(ctx, address, req)
}

func (db *DB) stillLeads(leader raft.ServerID) bool {
	_, now := db.raft.LeaderWithID()
	return now == leader && db.raft.State() != raft.Shutdown && !db.transport.sidelined()
}

// searched returns the addresses at which to look for a leader that cannot announce itself.
func (db *DB) searched() (addresses []string) {
	servers := db.servers()
	if own, _ := find(servers, db.o.Self.ID); own.Address != db.o.Self.raftAddress() {
		// This member is new or has moved, and the catalog lacks its address. Found addresses come first,
		// because an outdated one may cost a timeout.
		addresses = db.book.foundAddresses()
		for _, seed := range db.o.Seeds {
			if !slices.Contains(addresses, seed) {
				addresses = append(addresses, seed)
			}
		}
		return addresses
	}
	if !db.transport.sidelined() && !db.transport.abstains() {
		return nil
	}
	for _, s := range servers { // this member may be unable to store the leader's term
		if string(s.ID) != db.o.Self.ID {
			addresses = append(addresses, db.book.resolve(s.Address).Address)
		}
	}
	return addresses
}

// search sends a request to each member that may be the leader, until one serves it.
func (db *DB) search(ctx context.Context, req request) (res response, err error) {
	err = errNotSent
	for _, address := range db.searched() {
		brief, cancel := wait.WithStallTimeout(ctx, leaderWait)
		res, failed := db.send(brief, Member{Address: address}.raftAddress(), req)
		cancel()
		if failed == nil {
			return res, nil
		}
		if !errors.Is(failed, errNotSent) {
			err = failed
		}
	}
	return res, err
}

func (db *DB) send(ctx context.Context, to raft.ServerAddress, req request) (res response, err error) {
	body, err := json.Marshal(req)
	if err != nil {
		return res, err
	}
	r, err := newRequest(ctx, to, requestPath, db.machine.currentEra(), bytes.NewReader(body))
	if err != nil {
		return res, err
	}
	r.Body = wait.Body(ctx, r.Body)
	reply, err := db.http.Do(r)
	if err != nil {
		return res, err
	}
	defer reply.Body.Close()
	switch reply.StatusCode {
	case http.StatusOK:
		err = json.NewDecoder(io.LimitReader(wait.Body(ctx, reply.Body), maxBody)).Decode(&res)
		return res, err
	case http.StatusMisdirectedRequest:
		return res, errNotSent
	}
	text, _ := io.ReadAll(io.LimitReader(reply.Body, 200)) // only adds detail
	return res, fmt.Errorf("%s: %s: %q", r.Host, reply.Status, bytes.TrimSpace(text))
}

// newRequest addresses a member. The scheme is http because [Options.Dial] has added TLS.
func newRequest(ctx context.Context, to raft.ServerAddress, path string, era uint64, body io.Reader) (*http.Request, error) {
	m := parseAddress(to)
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+m.Address+path, body)
	if err == nil {
		r.Header.Set(toHeader, m.ID)
		r.Header.Set(eraHeader, strconv.FormatUint(era, 10))
	}
	return r, err
}

// Serve serves another member, which the caller has authenticated as from.
func (db *DB) Serve(w http.ResponseWriter, r *http.Request, from trust.Peer) {
	_, listed := find(db.servers(), from.ID)
	era, err := strconv.ParseUint(r.Header.Get(eraHeader), 10, 64)
	switch {
	case err != nil || r.Method != http.MethodPost:
		http.Error(w, "not a request of a member", http.StatusBadRequest)
	case r.URL.Path == streamPath && r.Header.Get(toHeader) != db.o.Self.ID:
		// A wiped host has the address of its earlier self, and must not vote or confirm in its name.
		http.Error(w, "another member has this address now", http.StatusMisdirectedRequest)
	case r.URL.Path == streamPath:
		db.serveStream(w, r, from, era)
	case db.Roll().Admit(from, nil) != nil:
		http.Error(w, "the catalog does not list the caller", http.StatusMisdirectedRequest)
	case r.URL.Path == standingPath:
		db.serveStanding(w, r, from)
	case r.URL.Path != requestPath:
		http.NotFound(w, r)
	case !listed: // unlike a stream, which may come from a leader that this member has yet to learn of
		http.Error(w, "the caller is not a member", http.StatusMisdirectedRequest)
	case era > db.machine.currentEra():
		http.Error(w, "the catalog was recovered without this member", http.StatusMisdirectedRequest)
	default:
		db.serveRequest(w, r)
	}
}

func (db *DB) serveRequest(w http.ResponseWriter, r *http.Request) {
	var req request
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBody)).Decode(&req); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	switch res, err := db.lead(ctx, req); {
	case errors.Is(err, errNotSent):
		http.Error(w, err.Error(), http.StatusMisdirectedRequest)
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	default:
		_ = json.NewEncoder(w).Encode(res) // fails only if the caller has disconnected
	}
}

// lead serves a request if this member is the leader.
func (db *DB) lead(ctx context.Context, req request) (res response, err error) {
	switch {
	case db.raft.State() != raft.Leader || db.transport.sidelined():
		err = errNotSent
	case req.Behind:
		res.Behind = db.roster.behind(db.servers(), db.o.Self.ID, time.Now())
	case req.Report != nil:
		db.roster.note(*req.Report, db.raft.LastIndex(), time.Now())
	case req.Commit != nil:
		res.Stale, err = db.propose(ctx, req.Commit)
	case req.Load != nil:
		if err = db.confirm(ctx); err == nil {
			res.Rows, res.Full, err = db.machine.load(*req.Load)
		}
	case req.State:
		if err = db.confirm(ctx); err == nil {
			res.State, err = db.machine.snapshot()
		}
	default:
		err = errors.New("unknown request")
	}
	return res, err
}

func (db *DB) propose(ctx context.Context, c *commit) (stale bool, err error) {
	next, done, err := db.machine.locate(c)
	if err == nil && !next && !done { // a new leader may have yet to apply the base
		if err = db.confirm(ctx); err == nil {
			next, done, err = db.machine.locate(c)
		}
	}
	if err != nil || done {
		return false, err
	}
	if !next {
		return true, nil
	}
	entry, err := c.encode()
	if err != nil {
		return false, err
	}
	applied := db.raft.Apply(entry, leaderWait)
	if err := await(ctx, applied); err != nil {
		return false, err
	}
	err, _ = applied.Response().(error)
	if errors.Is(err, store.ErrStale) {
		return true, nil
	}
	return false, err
}

// confirm returns once the machine has every command that was committed before the call. It writes
// nothing. These are the steps of a read-only query in section 6.4 of the Raft dissertation.
func (db *DB) confirm(ctx context.Context) error {
	term := db.raft.CurrentTerm()
	index := db.raft.CommitIndex()
	var entry raft.Log
	// A new leader knows what is committed only after an entry of its own term is.
	if err := db.files.bolt.GetLog(index, &entry); err != nil || entry.Term != term {
		return errNotSent
	}
	// The machine sees only commands, so find the last of those.
	applied, _ := db.machine.applied()
	for entry.Type != raft.LogCommand && entry.Index > applied {
		previous := entry.Index - 1
		entry = raft.Log{}
		if err := db.files.bolt.GetLog(previous, &entry); errors.Is(err, raft.ErrLogNotFound) {
			break // the rest is in a snapshot, and so is applied
		} else if err != nil {
			return err
		}
	}
	if err := db.verifyLeader(ctx, term); err != nil {
		return err
	}
	return db.machine.awaitCommand(ctx, entry.Index)
}
