// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"fmt"

	"github.com/nats-io/nats.go"

	"margay.dev/bench/peers/peer"
	"margay.dev/cluster/load"
)

// requests sends requests on the bare connection. All responses go to one subject, in order, and
// are counted without decoding. This shows the overhead of the jetstream package.
type requests struct {
	nc    *nats.Conn
	reply string
	under *peer.UnderWay
	check func(response *nats.Msg) error
}

func (s *system) newRequests(done load.Done, check func(*nats.Msg) error) (*requests, error) {
	r := &requests{under: peer.NewUnderWay(s.spec.InFlight, done), check: check}
	var err error
	if r.nc, err = s.dial(nats.ClosedHandler(func(*nats.Conn) { r.under.Fail(errClosed) })); err != nil {
		return nil, err
	}
	r.reply = r.nc.NewInbox()
	if _, err := r.nc.Subscribe(r.reply, func(m *nats.Msg) { r.under.Tell(1, r.check(m)) }); err != nil {
		r.nc.Close()
		return nil, fmt.Errorf("subscribe to answers: %w", err)
	}
	return r, nil
}

func (r *requests) request(subject string, msg []byte, at int64) error {
	if err := r.under.Add(at); err != nil {
		return err
	}
	if err := r.nc.PublishRequest(subject, r.reply, msg); err != nil && r.under.Drop() {
		return err
	}
	return nil
}

func (r *requests) Close() error { //nolint:unparam // load.Publisher
	r.nc.Close()
	r.under.Fail(errClosed)
	return nil
}

// stored accepts a response with a stream and a sequence. Any other is an error.
func stored(m *nats.Msg) error {
	if !bytes.HasPrefix(m.Data, []byte(`{"stream":`)) || bytes.Contains(m.Data, []byte(`"error":`)) {
		return fmt.Errorf("answer %q %v", m.Data, m.Header)
	}
	return nil
}

// rawPublisher does what asyncPublisher does, without the jetstream package.
type rawPublisher struct {
	*requests
	subject string
}

func (s *system) newRaw(done load.Done) (*rawPublisher, error) {
	r, err := s.newRequests(done, stored)
	if err != nil {
		return nil, err
	}
	return &rawPublisher{r, s.place}, nil
}

func (p *rawPublisher) Publish(_ context.Context, msg []byte, at int64) error {
	return p.request(p.subject, msg, at)
}
