// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
)

// errEnforced is the result at a limit that returns no error to the caller, if the case observed
// the documented effect: a wait, a shorter response or a pause in delivery.
var errEnforced = errors.New("the limit was enforced")

func enforcedIf(observed bool, state any) error {
	if observed {
		return errEnforced
	}
	return fmt.Errorf("the limit had no effect: %+v", state)
}

func (w *world) skipIfShort() {
	if testing.Short() {
		w.t.Skip("the limit is costly to reach")
	}
}

// blockFlushes makes every flush wait until release is called.
func (w *world) blockFlushes() (release func()) {
	released := make(chan struct{})
	w.n.Faults().Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Hook: func(faultfs.Call) { <-released }})
	release = sync.OnceFunc(func() { close(released) })
	w.t.Cleanup(release)
	return release
}

// waitsUntil checks that call does not return before release, and returns its result.
func waitsUntil(release func(), call func() error) (waited, result error) {
	done := make(chan error, 1)
	go func() { done <- call() }()
	time.Sleep(soon)
	waited = enforcedIf(len(done) == 0, "the call did not wait")
	release()
	return waited, <-done
}

// takes checks that call returns after about d of virtual time.
func (w *world) takes(d time.Duration, call func() error) error {
	w.t.Helper()
	began := time.Now()
	err := call()
	if took := time.Since(began); (took - d).Abs() > d/8 {
		w.t.Errorf("returned after %v, want %v: %v", took, d, err)
	}
	return err
}

// rawConn is a connection to a simulated node that neither splits nor retries requests.
type rawConn struct {
	session.Conn

	w   *world
	log wire.LogInfo // description of the queue q
}

func (w *world) dialRaw(address string) *rawConn {
	const window = 1 << 30 // an unread lane must not block the client's side
	return &rawConn{w: w, Conn: w.n.Dial(address, session.Config{ConnWindow: window, MaxConnWindow: window})}
}

func (w *world) anonymous() *rawConn { return w.dialRaw(bubble.NodeAddress().String()) }

// raw returns an authenticated connection to the leader of q.
func (w *world) raw() *rawConn {
	w.t.Helper()
	r := w.anonymous()
	w.must(r.login())
	if leader := r.log.Shards[0].Address; leader != r.RemoteAddr().String() {
		r = w.dialRaw(leader)
		w.must(r.login())
	}
	return r
}

func (r *rawConn) login() error {
	token, err := r.w.n.API().Token(r.w.promptly())
	r.w.must(err)
	l, err := r.OpenLane(r.w.promptly())
	if err != nil {
		return err
	}
	r.SetMaxFrame(wire.MaxFrame)
	hello := &wire.Hello{VersionMin: wire.Version, VersionMax: wire.Version, Features: sessiontest.Features}
	return errors.Join(roundTrip(l, hello, nil), roundTrip(l, &wire.Auth{Token: token.Token}, nil),
		roundTrip(l, lookupOf("q"), &r.log))
}

func lookupOf(name string) wire.Frame {
	return &wire.Lookup{Name: control.FullName(control.DefaultTenant, control.DefaultNamespace, name)}
}

func (r *rawConn) lane() *session.Lane {
	r.w.t.Helper()
	l, err := r.OpenLane(r.w.promptly())
	r.w.must(err)
	return l
}

// call sends one request on a new lane.
func (r *rawConn) call(f wire.Frame) error { return roundTrip(r.lane(), f, nil) }

// ended waits for the connection to end and returns the reason.
func (r *rawConn) ended() error {
	select {
	case <-r.Done():
	case <-time.After(time.Hour):
	}
	return r.Err()
}

// publish builds a publish of one record to q. If sequence is 0, it has no producer.
func (r *rawConn) publish(size int, sequence uint64) *wire.Publish {
	b := batch.NewBuilder(batch.Limits{})
	r.w.must(b.Add(batch.Record{Value: make([]byte, size)}))
	built, err := b.Build(min(sequence, 1), sequence, 0)
	r.w.must(err)
	return &wire.Publish{Log: r.log.Log, Previous: max(sequence, 1) - 1, Batch: built}
}

func (r *rawConn) consume(inFlight uint32) *wire.Consume {
	return &wire.Consume{Log: r.log.Log, Group: "g", MaxInFlight: inFlight, Concurrency: 1, Shards: []uint32{0}}
}

// sendCopies writes a request n times without reading responses.
func sendCopies(l *session.Lane, n int, f wire.Frame) error {
	var frames []byte
	for i := range n {
		frames = wire.AppendFrame(frames, uint64(i+1), f)
	}
	return l.Write(frames)
}

// nextResponse reads a response, skipping frames that the broker sends unasked. into may be nil.
func nextResponse(l *session.Lane, into wire.Frame) error {
	for {
		h, err := l.ReadHeader()
		if err != nil {
			return err
		}
		body, err := l.AppendBody(nil)
		switch {
		case err != nil:
			return err
		case h.Type == wire.TypeError:
			var e wire.Error
			if err := wire.ParseFrame(h, &e, body); err != nil {
				return err
			}
			return e.Err()
		case h.Corr == 0, h.Type == wire.TypeProgress, h.Type == wire.TypeWaiting:
		case into == nil:
			return nil
		default:
			return wire.ParseFrame(h, into, body)
		}
	}
}

func roundTrip(l *session.Lane, f, into wire.Frame) error {
	if err := sendCopies(l, 1, f); err != nil {
		return err
	}
	return nextResponse(l, into)
}

// readOne subscribes and waits for one record.
func (w *world) readOne(log string, from client.SubscribeOption) error {
	s, err := w.c.Subscribe(w.promptly(), log, from)
	if err != nil {
		return err
	}
	defer s.Close()
	for _, err := range s.Records(w.promptly()) {
		return err
	}
	return io.EOF
}

// drains acknowledges all remaining messages and checks their number.
func (k *worker) drains(want int) error {
	if got := len(k.rest(20 * time.Second)); got != want {
		return fmt.Errorf("received %d messages, want %d", got, want)
	}
	return nil
}
