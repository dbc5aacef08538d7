// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/controlplane/internal/invite"
	"margay.dev/wire/wait"
)

const (
	askTimeout  = 3 * time.Second
	joinTimeout = 20 * time.Second
	askInterval = 300 * time.Millisecond
	// The nodes of a new cluster start within moments of each other, which needs no warning.
	firstWarning = 3 * time.Second
	warnInterval = 30 * time.Second
)

// Search is the wait of a node that is not a member.
type Search struct {
	Name   string
	Peers  []Peer
	Secret SecretFile
	// HasData is set for a single node's directory, and NoCreate if an empty one must not found a cluster.
	HasData, NoCreate bool
	// Request is the request to join. A founder needs only its address.
	Request invite.Request
	Logger  *slog.Logger
	// Recheck, if set, fails once the node's directory is no longer as it was at the start.
	Recheck func() error

	run       string
	metMember atomic.Bool
}

// Run greets peers on listener, which it closes, until the node is admitted or is to found the cluster.
// In the latter case it returns nil. The wait has no limit, because a node that exits cannot tell its
// peers that it is empty.
func (s *Search) Run(ctx context.Context, listener net.Listener) (*invite.Welcome, error) {
	s.run = rand.Text()
	stop, err := s.serve(listener)
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	defer stop()
	s.Logger.Info("looking for the cluster", "node", s.Name, "peers", strings.Join(s.self().Names, ","))
	for warnAt := time.Now().Add(firstWarning); ; {
		d := decide(s.self(), s.NoCreate, s.askAll(ctx, question{}, askTimeout))
		if d.founds() {
			d = decide(s.self(), s.NoCreate, s.askAll(ctx, s.reachability(), 2*askTimeout))
		}
		if err := s.recheck(); err != nil {
			return nil, err
		}
		if d.founds() || d.err != nil {
			return nil, d.err
		}
		for _, member := range d.members {
			// Set before the request: a node that may have been admitted must not call itself empty.
			s.metMember.Store(true)
			w, err := s.join(ctx, member)
			if err == nil || invite.IsRefusal(err) {
				return &w, err
			}
			d.waits = append(d.waits, member.Name+": "+withoutAdvice(err).Error())
		}
		if time.Now().After(warnAt) && ctx.Err() == nil {
			warnAt = time.Now().Add(warnInterval)
			s.Logger.Warn("waiting for peers: this node joins a member, and a new cluster needs every peer",
				"reasons", strings.Join(d.waits, "; "), "control_address", s.Request.Address)
		}
		if !wait.Sleep(ctx, askInterval) {
			return nil, ctx.Err()
		}
	}
}

func (s *Search) recheck() error {
	if s.Recheck == nil {
		return nil
	}
	return s.Recheck()
}

func (s *Search) self() greeting {
	g := greeting{Name: s.Name, State: stateEmpty, Run: s.run}
	if s.HasData {
		g.State = stateSingle
	} else if s.metMember.Load() || s.recheck() != nil { // a peer founds a cluster if all others are empty
		g.State = stateJoining
	}
	for _, p := range s.Peers {
		g.Names = append(g.Names, p.Name)
	}
	slices.Sort(g.Names)
	return g
}

func (s *Search) reachability() question { return question{Address: s.Request.Address, Run: s.run} }

// askAll returns a reply for each other peer.
func (s *Search) askAll(ctx context.Context, q question, timeout time.Duration) (replies []reply) {
	for _, p := range s.Peers {
		if p.Name != s.Name {
			replies = append(replies, reply{Peer: p})
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var asking sync.WaitGroup
	for i := range replies {
		r := &replies[i]
		asking.Go(func() { _, r.greeting, r.err = greet(ctx, s.Secret, r.Address, q) })
	}
	asking.Wait()
	return replies
}

// join greets the member again, because only the greeting's own connection is authenticated.
func (s *Search) join(ctx context.Context, member Peer) (w invite.Welcome, err error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	conn, g, err := greet(ctx, s.Secret, member.Address, s.reachability())
	if err != nil {
		return w, err
	}
	if g.State != stateMember {
		return w, errors.New("it is no longer a member")
	}
	if g.Unreached != "" {
		return w, errors.New(g.Unreached)
	}
	// An admission permanently replaces the member with this name, and the greeting may have taken long.
	if err := s.recheck(); err != nil {
		return w, err
	}
	return conn.Join(ctx, s.Request)
}
