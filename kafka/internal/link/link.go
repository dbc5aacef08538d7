// SPDX-License-Identifier: Apache-2.0

// Package link speaks Margay's own protocol to brokers, for the Kafka listener and its operator.
package link

import (
	"context"
	"sync"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

// Features are the features of the native protocol that the listener offers. Without routing, the
// broker would forward a publish to another leader instead of refusing it.
const Features = wire.FeatureRouting | wire.FeatureKafkaProducers

// Conn is a connection to a broker in Margay's own protocol.
type Conn struct {
	Session session.Conn
	// Control is the first lane. It serves every request other than publishes and subscriptions.
	Control *Lane
	// Writes is the lane for publishes, so that reads proceed while a write waits for memory. It is nil
	// until [Conn.OpenWrites].
	Writes  *Lane
	running sync.WaitGroup

	suspension *Suspension // nil unless the connection has offered [wire.FeatureSuspension]
}

// Open starts the protocol on a connection, and presents a token. If it fails, it closes the connection.
func Open(ctx context.Context, conn session.Conn, client string, offered wire.Features, token string) (*Conn, error) {
	n, err := greet(ctx, conn, client, offered, nil)
	if err != nil {
		return nil, err
	}
	wait.Progress(ctx)
	if err := n.Authenticate(ctx, token); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

// GreetSuspendable is like [Open] for a connection that outlives its token. The caller must authenticate,
// and resolve the notices of s.
func GreetSuspendable(ctx context.Context, conn session.Conn, client string, s *Suspension) (*Conn, error) {
	return greet(ctx, conn, client, Features|wire.FeatureSuspension|wire.FeatureBatchConsumer, s)
}

func greet(ctx context.Context, conn session.Conn, client string, offered wire.Features, s *Suspension) (*Conn, error) {
	conn.SetMaxFrame(wire.MaxFrame)
	n := &Conn{Session: conn, suspension: s}
	lane, err := session.Greet(ctx, conn, client, offered)
	if err != nil {
		n.Close()
		return nil, err
	}
	n.Control = n.startCaller(lane)
	return n, nil
}

// Authenticate presents a token, which replaces any earlier one.
func (n *Conn) Authenticate(ctx context.Context, token string) error {
	// After a refusal, Call would wait for this very method.
	if err := n.Control.Start(ctx, &wire.Auth{Token: token}).Wait(ctx, &wire.AuthOk{}); err != nil {
		return err
	}
	return nil
}

// OpenWrites opens the lane for publishes.
func (n *Conn) OpenWrites(ctx context.Context) error {
	lane, err := n.Session.OpenLane(ctx)
	if err == nil {
		n.Writes = n.startCaller(lane)
	}
	return err
}

// Offsets returns the readable range of a shard.
func (n *Conn) Offsets(ctx context.Context, log batch.LogID, shard uint32) (bounds wire.OffsetsOk, err error) {
	err = n.Control.Call(ctx, &wire.Offsets{Log: log, Shard: shard}, &bounds)
	return bounds, err
}

// Close ends the connection, and waits for its goroutines.
func (n *Conn) Close() {
	_ = n.Session.Close(0, "") // the connection ends either way
	n.running.Wait()
}

// startCaller begins to read a lane's responses. If the lane fails, the connection closes.
func (n *Conn) startCaller(lane *session.Lane) *Lane {
	c := &Lane{lane: lane, suspension: n.suspension, waiting: map[uint64]chan response{}, ended: make(chan struct{})}
	n.running.Go(func() {
		c.receive()
		_ = n.Session.Close(0, "") // the connection ends either way
		lane.Reset(0)
		close(c.ended)
	})
	return c
}

// Kept is a connection that is opened on its first use, and again after it has ended. It is safe for
// concurrent use.
type Kept struct {
	turn   chan struct{} // a lock whose wait can be canceled; guards the fields below
	native *Conn         // nil if none is open
	closed bool
}

// NewKept returns a Kept without a connection. The caller must close it.
func NewKept() *Kept { return &Kept{turn: make(chan struct{}, 1)} }

// Get returns the connection, and calls open if there is none. Other callers wait meanwhile.
func (k *Kept) Get(ctx context.Context, open func(context.Context) (*Conn, error)) (*Conn, error) {
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if k.closed {
		return nil, code.New(code.ShuttingDown, "the Kafka listener has stopped")
	}
	if k.native != nil {
		if k.native.Session.Err() == nil {
			return k.native, nil
		}
		k.native.Close() // the broker has ended it, such as when its token expired
	}
	var err error
	k.native, err = open(ctx)
	return k.native, err
}

// Close waits for a connection that is being opened, and closes it. No other is opened afterwards.
func (k *Kept) Close() {
	k.turn <- struct{}{}
	defer func() { <-k.turn }()
	k.closed = true
	if k.native != nil {
		k.native.Close()
	}
}
