// SPDX-License-Identifier: Apache-2.0

package tap

import (
	"context"
	"errors"
	"io"
	"sync"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// errDropped ends a direction whose frame the observer has dropped.
var errDropped = errors.New("the frame was dropped")

// frame is a header and its body.
type frame struct {
	wire.Header
	body []byte
}

func encode(corr uint64, f wire.Frame) frame {
	raw := wire.AppendFrame(nil, corr, f)
	h, _ := wire.ParseHeader([wire.HeaderSize]byte(raw)) // it was just written
	return frame{h, raw[wire.HeaderSize:]}
}

// parse reports whether the frame is a valid one of into's type. The receiver judges an invalid one.
func (f frame) parse(into wire.Frame) bool {
	return f.Type == into.Type() && wire.ParseFrame(f.Header, into, f.body) == nil
}

func (f frame) writeTo(lane *session.Lane) error {
	return lane.Write(wire.AppendHeader(nil, f.Header), f.body)
}

// relay passes the frames of one lane, with one goroutine for each direction.
type relay struct {
	*link
	down, up *session.Lane
	gate     gate

	mu      sync.Mutex
	pending map[uint64]request // the operations that await their response, by correlation id
	reads   reading
}

// reading is what a lane subscribes to, watches or consumes.
type reading struct {
	log       string
	processor bool // the lane only copies a processor's position to its cursor
}

func (r *relay) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.gate.lane = r.down
	var requests sync.WaitGroup
	requests.Go(func() {
		r.passEnd(r.down, r.up, r.pump(ctx, r.down, r.passRequest))
	})
	ended := r.pump(ctx, r.up, r.passResponse)
	r.awaitReveal(ctx)
	r.gate.drain()
	r.passEnd(r.up, r.down, ended)
	requests.Wait()
	_ = r.up.Close()   // both directions have ended
	_ = r.down.Close() // likewise
}

// pump passes the frames of a lane to pass. It returns why reading has ended, or nil if passing has failed.
func (r *relay) pump(ctx context.Context, from *session.Lane, pass func(context.Context, frame) error) error {
	for {
		h, err := from.ReadHeader()
		if err != nil {
			return err
		}
		body, err := from.AppendBody(nil)
		if err != nil {
			return err
		}
		err = pass(ctx, frame{h, body})
		if errors.Is(err, errDropped) {
			lose(r.link.up)
		}
		if err != nil {
			return nil //nolint:nilerr // the other direction reads the reason
		}
	}
}

// passEnd ends the lane to as its peer has ended the lane from.
func (r *relay) passEnd(from, to *session.Lane, ended error) {
	switch {
	case ended == nil:
	case errors.Is(ended, io.EOF):
		_ = to.CloseWrite() // a failure shows in the other direction
		// The peer may still read. If it has stopped that too, its counterpart must see a closed lane.
		<-from.Done()
		_ = to.Close()
	case r.link.down.Err() != nil || r.link.up.Err() != nil:
		// The link closes the other connection with the right code, which ends its lanes.
	default:
		to.Reset(code.From(ended).Code)
	}
}
