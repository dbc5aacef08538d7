// SPDX-License-Identifier: Apache-2.0

package kafkatap

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/internal/tap"
)

const (
	maxMessage = 128 << 20
	maxPending = 1024 // requests of a connection that await their response
)

var (
	errDropped  = errors.New("the message was dropped")
	errTooLarge = errors.New("the message is too large")
)

// link is a connection of the application, and the one that the tap has made for it.
type link struct {
	*Tap
	down, up net.Conn
	revealed chan struct{} // nil unless the link is severed; guarded by Tap.mu
	pending  chan exchange // requests, in the order of their responses
}

// exchange is a request that awaits its response.
type exchange struct {
	request    kmsg.Request // nil if the tap cannot read it
	operations []tap.Event
	done       func()        // nil unless the request waits for a rebalance
	refusal    kmsg.Response // if not nil, it replaces the node's response
}

func (x exchange) finish() {
	if x.done != nil {
		x.done()
	}
}

func (t *Tap) serve(ctx context.Context, down net.Conn) {
	defer down.Close() //nolint:errcheck // nothing is buffered
	t.observer.Connected()
	up, err := new(net.Dialer).DialContext(ctx, "tcp", t.node)
	if err != nil {
		return
	}
	l := &link{Tap: t, down: down, up: up, pending: make(chan exchange, maxPending)}
	t.mu.Lock()
	t.links[l] = struct{}{}
	t.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { _ = errors.Join(up.Close(), down.Close()) }) // interrupts both directions
	var requests sync.WaitGroup
	requests.Go(func() {
		pump(ctx, down, l.passRequest)
		close(l.pending)
		_ = up.Close() // the other direction then ends the link
	})
	pump(ctx, up, l.passResponse)
	t.mu.Lock()
	revealed := l.revealed
	delete(t.links, l)
	t.mu.Unlock()
	if revealed != nil {
		select {
		case <-revealed:
		case <-ctx.Done():
		}
	}
	cancel()
	for x := range l.pending {
		x.finish()
	}
	requests.Wait()
}

// pump passes messages to pass until either fails.
func pump(ctx context.Context, from net.Conn, pass func(context.Context, []byte) error) {
	for {
		message, err := readMessage(from)
		if err != nil || pass(ctx, message) != nil {
			return
		}
	}
}

// readMessage returns a request or a response without its size.
func readMessage(r io.Reader) ([]byte, error) {
	var size uint32
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	if size > maxMessage {
		return nil, errTooLarge
	}
	message := make([]byte, size)
	_, err := io.ReadFull(r, message)
	return message, err
}

func writeMessage(w io.Writer, message []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(message))), message...))
	return err
}

// parseRequest returns nil for a request that it cannot read. The node judges that one.
func parseRequest(message []byte) kmsg.Request {
	r := kbin.Reader{Src: message}
	req := kmsg.RequestForKey(r.Int16())
	version := r.Int16()
	if req == nil || version > req.MaxVersion() {
		return nil
	}
	req.SetVersion(version)
	r.Int32()          // the correlation id
	r.NullableString() // the client id
	if req.IsFlexible() {
		kmsg.SkipTags(&r)
	}
	if !r.Ok() || req.ReadFrom(r.Src) != nil {
		return nil
	}
	return req
}

// parseResponse returns the response to req and its header, or nil if it cannot read the message.
func parseResponse(req kmsg.Request, message []byte) (res kmsg.Response, header []byte) {
	if req == nil || req.Key() == kmsg.ApiVersions.Int16() { // that response has a header of its own kind
		return nil, nil
	}
	res = req.ResponseKind()
	r := kbin.Reader{Src: message}
	r.Int32() // the correlation id
	if res.IsFlexible() {
		kmsg.SkipTags(&r)
	}
	if !r.Ok() || res.ReadFrom(r.Src) != nil {
		return nil, nil
	}
	size := len(message) - len(r.Src)
	return res, message[:size:size] // an append must not overwrite the body, which res refers to
}

func (l *link) passRequest(_ context.Context, message []byte) error {
	x := exchange{request: parseRequest(message)}
	l.noteReader(x.request)
	x.operations = l.operations(x.request)
	for _, operation := range x.operations {
		decision := l.observer.Intercept(operation)
		if decision.Drop {
			return errDropped
		}
		if decision.Refuse {
			return l.refuse(x, message)
		}
	}
	switch req := x.request.(type) {
	case *kmsg.JoinGroupRequest, *kmsg.SyncGroupRequest:
		x.done = l.observer.Rebalancing()
	case *kmsg.ProduceRequest:
		if req.Acks == 0 { // it has no response
			return writeMessage(l.up, message)
		}
	}
	l.pending <- x
	return writeMessage(l.up, message)
}

func (l *link) passResponse(ctx context.Context, message []byte) error {
	x := <-l.pending
	defer x.finish()
	if x.refusal != nil {
		return writeMessage(l.down, encodeResponse(message, x.refusal))
	}
	res, header := parseResponse(x.request, message)
	l.noteMember(x.request, res)
	l.noteAssignment(x.request, res)
	if err := l.conclude(x, res); err != nil {
		return err
	}
	changed, err := l.deliver(ctx, res)
	if err != nil {
		return err
	}
	readdressed := l.readAddresses(res)
	supplied := l.supplyOffsets(x.request, res)
	if changed || readdressed || supplied {
		message = res.AppendTo(header)
	}
	return writeMessage(l.down, message)
}

// conclude reports the outcome of a request's operations.
func (t *Tap) conclude(x exchange, res kmsg.Response) error {
	if !succeeded(res) {
		for _, operation := range x.operations {
			t.observer.Note(fmt.Sprintf("%s %s failed: %v", operation.Kind, operation.Log, firstError(res)))
		}
		return nil
	}
	t.noteCommit(x.request)
	for _, operation := range x.operations {
		operation.After, operation.Refusable = true, false
		operation.Detail += t.describeResult(res, operation.Log)
		if t.observer.Intercept(operation).Drop {
			return errDropped
		}
	}
	return nil
}
