// SPDX-License-Identifier: Apache-2.0

// Package peer carries the replication protocol between brokers over mutually authenticated
// connections. Every broker dials every other. The format is described in docs/formats/peer.md.
package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"margay.dev/broker/host"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

const (
	// dialTimeout is short because a new attempt reaches a restarted peer sooner than retransmission.
	dialTimeout  = 2 * time.Second
	helloTimeout = 5 * time.Second
	logInterval  = 30 * time.Second // between log lines about the same peer's failed connections
)

// Hello identifies a broker process at the start of a connection.
type Hello struct {
	Cluster     string                `json:"cluster"`
	Node        string                `json:"node"`
	Incarnation brokerapi.Incarnation `json:"incarnation"`
	// Relay is a secret token with which the receiver may send Scatter, Survey, Slot, ListenerCall and an
	// adoption's GroupQuery to the broker's client port. It grants nothing else but the broker's PeerGrant.
	Relay string `json:"relay,omitempty"`
}

// greeting is a [Hello] as it is sent.
type greeting struct {
	Hello
	// Stalls marks a broker that accepts every frame of the protocol. Any other is refused.
	Stalls bool `json:"stalls"`
}

func (h Hello) greeting() greeting {
	return greeting{Hello: h, Stalls: true}
}

// checkPeer returns why this broker refuses a peer. dialed is the expected peer, or "" for any.
func (h Hello) checkPeer(peer greeting, dialed string) error {
	switch {
	case peer.Cluster != h.Cluster:
		return fmt.Errorf("broker %q belongs to cluster %q, not %q", peer.Node, peer.Cluster, h.Cluster)
	case dialed != "" && peer.Node != dialed:
		return fmt.Errorf("broker %q responded at the address of %q", peer.Node, dialed)
	case !peer.Stalls:
		return fmt.Errorf("broker %q does not support this release's peer protocol: upgrade it", peer.Node)
	}
	return nil
}

// Mesh keeps a broker connected to its peers. All exported fields are required.
type Mesh struct {
	Self      Hello
	Cluster   *host.Cluster
	Listeners []session.Listener
	Dial      func(context.Context, brokerapi.Node) (session.Conn, error)
	Stalled   func(node string) // reports that a link over TLS, in either direction, cannot carry batches
	Logger    *slog.Logger
	Refused   prometheus.Counter // accepted connections whose hello was refused

	dialing  sync.Map // nodes with a connection or an attempt in progress
	logged   sync.Map // node name, or "" for all refusals, to the time of its last log line
	timeouts sync.Map // node name to the number of its latest sessions that have timed out early
	relays   sync.Map // node name to the Relay of its latest hello
	sending  sync.Map // the *outbox of each open session that has one
}

// InTransit reports whether a shard's batches may be waiting for a link that makes progress. It is safe for
// concurrent use, and does not take the cluster's lock.
func (m *Mesh) InTransit(shard control.ShardRef) bool {
	for o := range m.sending.Range {
		if o.(*outbox).carries(shard) {
			return true
		}
	}
	return false
}

// RelayToken returns the [Hello.Relay] of a peer. met is false until this process has had a session with
// the peer.
func (m *Mesh) RelayToken(node string) (token string, met bool) {
	stored, met := m.relays.Load(node)
	token, _ = stored.(string)
	return token, met
}

// Run dials and accepts connections and ticks the cluster until ctx ends or a listener fails. It
// returns after all of its connections are closed.
func (m *Mesh) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	accepting, ctx := errgroup.WithContext(ctx)
	running.Go(func() { m.tick(ctx, &running) })
	for _, l := range m.Listeners {
		accepting.Go(func() error { return m.accept(ctx, l, &running) })
	}
	return accepting.Wait()
}

func (m *Mesh) accept(ctx context.Context, l session.Listener, running *sync.WaitGroup) error {
	for {
		conn, err := l.Accept(ctx)
		if err != nil {
			if errors.Is(ctx.Err(), context.Canceled) {
				return nil
			}
			return fmt.Errorf("accept peers: %w", err)
		}
		running.Go(func() {
			err := m.serve(ctx, conn, "")
			m.Logger.Debug("connection from peer ended", "address", conn.RemoteAddr(), "error", err)
		})
	}
}

func (m *Mesh) tick(ctx context.Context, running *sync.WaitGroup) {
	ticker := time.NewTicker(host.TickInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		m.Cluster.Tick()
		for _, node := range m.Cluster.Undialed() {
			// Keyed by the whole node, so that a peer that registers again is dialed at once.
			if _, busy := m.dialing.LoadOrStore(node, true); !busy {
				running.Go(func() {
					defer m.dialing.Delete(node)
					m.dial(ctx, node)
				})
			}
		}
	}
}

func (m *Mesh) dial(ctx context.Context, node brokerapi.Node) {
	attempt, cancel := context.WithTimeout(ctx, dialTimeout)
	conn, err := m.Dial(attempt, node)
	cancel()
	began, overTLS := time.Now(), err == nil && !usesQUIC(conn)
	if err == nil {
		err = m.serve(ctx, conn, node.ID)
	}
	if ctx.Err() != nil {
		return
	}
	if !overTLS {
		m.timeouts.Delete(node.ID) // a failed dial shows that the whole link or the peer was down
	} else if stall := m.judgeSession(node.ID, err, time.Since(began)); stall != nil {
		m.Stalled(node.ID)
		// It bypasses mayLog, which an ordinary failure may have used. A stall takes seconds to repeat.
		m.Logger.Warn("the link to another broker stalls over TCP, so QUIC is dialed first; check the path's MTU and its firewalls",
			"peer", node.ID, "address", node.PeerAddress, "cause", stall)
		return
	}
	if m.mayLog(node.ID) {
		m.Logger.Warn("connection to peer failed; retrying", "peer", node.ID, "address", node.PeerAddress, "error", err)
	}
}

// refuse counts and logs an accepted connection whose hello was refused.
func (m *Mesh) refuse(conn session.Conn, why error) {
	if m.Refused.Inc(); m.mayLog("") {
		m.Logger.Warn("refused a connection on the peer port", "address", conn.RemoteAddr(), "error", why)
	}
}

// mayLog allows one log line per key and logInterval.
func (m *Mesh) mayLog(key string) bool {
	if last, ok := m.logged.Load(key); ok && time.Since(last.(time.Time)) <= logInterval {
		return false
	}
	m.logged.Store(key, time.Now())
	return true
}
