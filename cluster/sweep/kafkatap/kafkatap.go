// SPDX-License-Identifier: Apache-2.0

// Package kafkatap is the counterpart of package tap for Kafka clients. It relays the requests of one
// application to a single node in developer mode, and reports their operations to a [tap.Observer].
//
// A produce is a publish, a fetch with records is a delivery, and a share consumer's acknowledgement is an
// ack. An offset commit and the commit of a transaction are commits.
//
// This package is not an API: it changes freely between releases.
package kafkatap

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/internal/tap"
)

// leaveTimeout bounds the requests that remove a severed application's members.
const leaveTimeout = 5 * time.Second

// Observer also learns of the waits that no operation shows.
type Observer interface {
	tap.Observer
	// Rebalancing reports that a member waits for its group, until it calls done.
	Rebalancing() (done func())
	// Note describes an event that is no operation, such as an assignment.
	Note(text string)
}

// Config describes a tap. Only First is optional.
type Config struct {
	// Listener accepts the application's connections. The tap closes it.
	Listener net.Listener
	// Node is the address of the node's listener.
	Node     string
	Observer Observer
	// Seen records where the groups begin. All taps of a trial share it.
	Seen *Beginnings
	// First is what the first trial has seen, or nil in that trial.
	First *Beginnings
}

// Tap relays an application's connections. Its methods are safe for concurrent use.
type Tap struct {
	listener net.Listener
	node     string // the address of the node's listener
	observer Observer
	seen     *Beginnings
	first    *Beginnings // nil in the first trial
	cancel   context.CancelFunc
	running  sync.WaitGroup

	mu          sync.Mutex
	links       map[*link]struct{}
	topics      map[[16]byte]string           // names by id, from the responses to Metadata
	members     map[string]kmsg.Request       // the request that removes each group member, by its id
	transacting map[string]transaction        // the open transaction of each transactional id
	aborts      map[string]kmsg.Request       // the request that aborts the transaction of each transactional id
	timeouts    map[string]int32              // the transaction timeout of each transactional id, in milliseconds
	delayed     map[partition]<-chan struct{} // closed when the partition's records may be delivered again
	joins       map[string]*join              // the groups whose members have not yet fetched their partitions
	fetched     map[partition]bool            // the partitions that any fetch has named
	askers      map[partition][]string        // the groups that have asked for their offset in each partition
	committed   map[position]int64            // the last offset that was committed through this tap
}

// partition is a shard of a log.
type partition struct {
	topic  string
	number int32
}

// position is a group's offset in a partition.
type position struct {
	group string
	partition
}

// Start starts a tap. The caller must call [Tap.Close].
func Start(cfg Config) *Tap {
	ctx, cancel := context.WithCancel(context.Background())
	t := &Tap{
		listener: cfg.Listener, node: cfg.Node, observer: cfg.Observer, seen: cfg.Seen, first: cfg.First, cancel: cancel,
		links: map[*link]struct{}{}, topics: map[[16]byte]string{}, members: map[string]kmsg.Request{},
		transacting: map[string]transaction{}, aborts: map[string]kmsg.Request{}, timeouts: map[string]int32{},
		delayed: map[partition]<-chan struct{}{}, joins: map[string]*join{}, fetched: map[partition]bool{},
		askers: map[partition][]string{}, committed: map[position]int64{},
	}
	t.running.Go(func() {
		for {
			down, err := t.listener.Accept()
			if err != nil {
				return
			}
			t.running.Go(func() { t.serve(ctx, down) })
		}
	})
	return t
}

// Close ends all connections, and removes the application's members from their groups. It aborts the
// open transactions as their timeout would, because a successor may wait for them before it fences anything.
func (t *Tap) Close() {
	_ = t.listener.Close() // nothing is buffered
	t.Sever()()
	t.cancel()
	t.running.Wait()
	t.abandonJoins()
	for _, abort := range t.aborts {
		_ = t.call(abort) // the node refuses it if the transaction has ended, or has another producer
	}
}

// Address returns the address at which the tap listens.
func (t *Tap) Address() string { return t.listener.Addr().String() }

// Sever is like [tap.Tap.Sever]. It also removes the application's members from their groups, as their
// session timeout would.
func (t *Tap) Sever() (reveal func()) {
	revealed := make(chan struct{})
	t.mu.Lock()
	for l := range t.links {
		l.revealed = revealed
		_ = l.up.Close() // it does not block
	}
	leaves := slices.Collect(maps.Values(t.members))
	clear(t.members)
	t.mu.Unlock()
	for _, leave := range leaves {
		_ = t.call(leave) // after a failure, the member's session times out
	}
	return sync.OnceFunc(func() { close(revealed) })
}

// call sends a request of the tap's own, and waits for the response.
func (t *Tap) call(req kmsg.Request) error {
	ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", t.node)
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // the response has been read
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)); err != nil {
		return err
	}
	_, err = readMessage(conn)
	return err
}

// topic returns the name of a topic that a message gives by its name or by its id.
func (t *Tap) topic(name string, id [16]byte) string {
	if name != "" {
		return name
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.topics[id]
}
