// SPDX-License-Identifier: Apache-2.0

// Package kafkatap is the counterpart of package tap for Kafka clients. It relays the requests of one
// application to a single node in developer mode, and reports their operations to a [tap.Observer].
//
// A produce is a publish, a fetch with records is a delivery, and a share consumer's acknowledgement is an
// ack. An offset commit and the commit of a transaction are commits.
package kafkatap

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/internal/tap"
)

// leaveTimeout bounds the requests that remove a severed application's members.
const leaveTimeout = 5 * time.Second

// Observer also learns of the waits that no operation shows.
type Observer interface {
	tap.Observer
	// Rebalancing reports that a member waits for its group, until it calls done.
	Rebalancing() (done func())
}

// Tap relays an application's connections. Its methods are safe for concurrent use.
type Tap struct {
	listener net.Listener
	node     string // the address of the node's listener
	observer Observer
	cancel   context.CancelFunc
	running  sync.WaitGroup

	mu          sync.Mutex
	links       map[*link]struct{}
	topics      map[[16]byte]string           // names by id, from the responses to Metadata
	members     map[string]kmsg.Request       // the request that removes each group member, by its id
	transacting map[string]string             // the last topic that each transactional id has used
	aborts      map[string]kmsg.Request       // the request that aborts the transaction of each transactional id
	delayed     map[partition]<-chan struct{} // closed when the partition's records may be delivered again
}

// partition is a shard of a log.
type partition struct {
	topic  string
	number int32
}

// Start relays the connections of listener, which it closes, to the address node. The caller must call
// [Tap.Close].
func Start(listener net.Listener, node string, observer Observer) *Tap {
	ctx, cancel := context.WithCancel(context.Background())
	t := &Tap{
		listener: listener, node: node, observer: observer, cancel: cancel,
		links: map[*link]struct{}{}, topics: map[[16]byte]string{}, members: map[string]kmsg.Request{},
		transacting: map[string]string{}, aborts: map[string]kmsg.Request{},
		delayed: map[partition]<-chan struct{}{},
	}
	t.running.Go(func() {
		for {
			down, err := listener.Accept()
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
	for _, abort := range t.aborts {
		_ = t.call(abort) // the node refuses it if the transaction has ended, or has another producer
	}
}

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
