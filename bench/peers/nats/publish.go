// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"margay.dev/bench/peers/peer"
	"margay.dev/cluster/load"
)

func (s *system) Publisher(ctx context.Context, i int, done load.Done) (load.Publisher, error) {
	switch s.via {
	case viaSync:
		return s.newSync(done)
	case viaAsync:
		p, err := s.newAsync(done)
		if s.spec.Dedup {
			return &dedupPublisher{asyncPublisher: p, client: i}, err
		}
		return p, err
	case viaRaw:
		return s.newRaw(done)
	case viaFast:
		return s.newFast(ctx, done)
	default:
		return s.newCore(done)
	}
}

// syncPublisher waits for each acknowledgement.
type syncPublisher struct {
	nc      *nats.Conn
	js      jetstream.JetStream
	subject string
	done    load.Done
}

func (s *system) newSync(done load.Done) (*syncPublisher, error) {
	nc, err := s.dial()
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(nc)
	if err != nil {
		return nil, fmt.Errorf("jetstream: %w", err)
	}
	return &syncPublisher{nc: nc, js: js, subject: s.place, done: done}, nil
}

func (p *syncPublisher) Publish(ctx context.Context, msg []byte, at int64) error {
	_, err := p.js.Publish(ctx, p.subject, msg)
	p.done(at, 1, err)
	return nil
}

func (p *syncPublisher) Close() error {
	p.nc.Close()
	return nil
}

// asyncPublisher keeps many messages in flight. A stream acknowledges a connection's messages in
// order, so each response is for the oldest pending one.
type asyncPublisher struct {
	nc      *nats.Conn
	js      jetstream.JetStream
	subject string
	under   *peer.UnderWay
}

func (s *system) newAsync(done load.Done) (*asyncPublisher, error) {
	p := &asyncPublisher{subject: s.place, under: peer.NewUnderWay(s.spec.InFlight, done)}
	var err error
	if p.nc, err = s.dial(nats.ClosedHandler(func(*nats.Conn) { p.under.Fail(errClosed) })); err != nil {
		return nil, err
	}
	p.js, err = jetstream.New(p.nc,
		jetstream.WithPublishAsyncMaxPending(s.spec.InFlight),
		jetstream.WithPublishAsyncAckHandler(func(jetstream.JetStream, *nats.Msg, *jetstream.PubAck) { p.under.Tell(1, nil) }),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) { p.under.Tell(1, err) }),
	)
	if err != nil {
		return nil, fmt.Errorf("jetstream: %w", err)
	}
	return p, nil
}

func (p *asyncPublisher) Publish(_ context.Context, msg []byte, at int64) error {
	return p.publish(p.subject, msg, at)
}

func (p *asyncPublisher) publish(subject string, msg []byte, at int64) error {
	return p.send(&nats.Msg{Subject: subject, Data: msg}, at)
}

func (p *asyncPublisher) send(m *nats.Msg, at int64) error {
	if err := p.under.Add(at); err != nil {
		return err
	}
	// Do not retry, because the caller may have reused the bytes by then.
	_, err := p.js.PublishMsgAsync(m, jetstream.WithRetryAttempts(0))
	if err != nil && p.under.Drop() {
		return err
	}
	return nil
}

func (p *asyncPublisher) Close() error {
	p.nc.Close()
	p.under.Fail(errClosed)
	return nil
}

// dedupPublisher gives each message a new id.
type dedupPublisher struct {
	*asyncPublisher
	client, count int
}

func (p *dedupPublisher) Publish(_ context.Context, msg []byte, at int64) error {
	p.count++
	header := nats.Header{jetstream.MsgIDHeader: {load.DedupID(p.client, p.count)}}
	return p.send(&nats.Msg{Subject: p.subject, Header: header, Data: msg}, at)
}

// corePublisher gets no acknowledgements. A message completes when it is written.
type corePublisher struct {
	nc      *nats.Conn
	subject string
	done    load.Done
}

func (s *system) newCore(done load.Done) (*corePublisher, error) {
	nc, err := s.dial()
	if err != nil {
		return nil, err
	}
	return &corePublisher{nc: nc, subject: s.place, done: done}, nil
}

func (p *corePublisher) Publish(_ context.Context, msg []byte, at int64) error {
	if err := p.nc.Publish(p.subject, msg); err != nil {
		return err
	}
	p.done(at, 1, nil)
	return nil
}

func (p *corePublisher) Close() error {
	p.nc.Close()
	return nil
}

var errClosed = errors.New("connection closed")
