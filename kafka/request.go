// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/cursor"
	"margay.dev/kafka/internal/memory"
	"margay.dev/kafka/internal/produce"
	"margay.dev/kafka/internal/protocol"
)

const (
	// requestHead is the size of the key, version and correlation id that start a request.
	requestHead = 8
	// decodeFactor is about the most memory that a byte of a request takes once kmsg has decoded it.
	// kmsg refuses array lengths that the remaining bytes cannot hold.
	decodeFactor = 32
)

// request is a request whose header has been decoded.
type request struct {
	kmsg.Request // empty until decode
	correlation  int32
	clientID     []byte
	body         []byte
	// pooled holds clientID and body if the request is a Produce; see [conn.produce]. Other handlers keep
	// parts of their requests, so those are left to the garbage collector.
	pooled memory.Bytes
	charge memory.Charge
}

// readAll dispatches requests until the connection must close, and returns the reason.
func (c *conn) readAll(ctx context.Context) error {
	if t, ok := c.socket.(*tls.Conn); ok {
		if err := t.HandshakeContext(ctx); err != nil {
			return handshakeError(err)
		}
		c.noteCertificate(ctx, t.ConnectionState().VerifiedChains)
	}
	// Until a trusted client logs in, the broker has no native connection by which to count its memory.
	if c.trusted() {
		release, mayKeep := c.srv.cfg.Broker.HoldSocket()
		defer release()
		c.login.urgent = !mayKeep
		c.places.leaveAnonymous() // it may stay idle for long
	}
	for ctx.Err() == nil {
		if c.budget.Overdrawn() { // one connection must not take the shared budget
			c.drain()
		}
		var r request
		err := c.read(ctx, &r)
		if err == nil && !r.isSASL() { // SASL is how the client sends its next token
			err = c.suspension.Await(ctx)
		}
		if err == nil && r.Request != nil {
			err = c.dispatch(ctx, &r)
		}
		c.budget.Release(&r.charge) // unless the responder has taken it over
		if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// read receives one request. It leaves r.Request nil if it has dealt with the frame itself.
func (c *conn) read(ctx context.Context, r *request) error {
	c.readWithin(idleTimeout)
	var head [4 + requestHead]byte
	if _, err := io.ReadFull(c.in, head[:4]); err != nil {
		return err
	}
	c.readWithin(transferTimeout)
	size := int(int32(binary.BigEndian.Uint32(head[:])))
	limit := int(min(produceRequest, c.srv.cfg.RequestBytes/2))
	if !c.trusted() {
		limit = smallRequest // a client that has not logged in must not hold much memory
	}
	if size < requestHead || size > limit {
		return protocol.Refuse("a frame of %d bytes is not between %d and %d; check the client's security protocol", size, requestHead, limit)
	}
	if c.login.step == expectBareToken {
		message, err := c.readBody(ctx, size, &r.charge, nil)
		if err != nil {
			return err
		}
		return c.bareLogin(ctx, message)
	}
	if _, err := io.ReadFull(c.in, head[4:]); err != nil {
		return err
	}
	in := cursor.Cursor{Rest: head[4:]}
	key, version := in.Int16(), in.Int16()
	r.correlation = in.Int32()
	a, known := c.srv.apis[key]
	switch {
	// A client may try an ApiVersions that is too new. It gets an error that lists the versions.
	case !known || version < a.minVersion || (version > a.maxVersion && key != kmsg.ApiVersions.Int16()):
		return protocol.Refuse("%s (key %d) version %d is not supported", kmsg.NameForKey(key), key, version)
	case size > a.maxSize:
		return protocol.Refuse("%s of %d bytes exceeds the limit of %d", kmsg.NameForKey(key), size, a.maxSize)
	}
	var pooled *memory.Bytes
	if key == kmsg.Produce.Int16() {
		pooled = &r.pooled
	}
	rest, err := c.readBody(ctx, size-requestHead, &r.charge, pooled)
	if err != nil {
		return err
	}
	c.srv.metrics.requests.WithLabelValues(kmsg.NameForKey(key)).Inc()
	if key == kmsg.ApiVersions.Int16() {
		c.replyAPIVersions(r.correlation, version, rest)
		return nil
	}
	r.Request = kmsg.RequestForKey(key)
	r.SetVersion(version)
	in = cursor.Cursor{Rest: rest}
	r.clientID = in.Text() // has the old encoding in flexible versions too
	in.Flexible = r.IsFlexible()
	in.SkipTags()
	if in.Bad {
		return protocol.Refuse("the header of %s is malformed", kmsg.NameForKey(key))
	}
	r.body = in.Rest
	return nil
}

// replyAPIVersions queues the response to ApiVersions. rest is the request after its correlation id.
// It only names the client's software, so a malformed one is ignored.
func (c *conn) replyAPIVersions(correlation int32, version int16, rest []byte) {
	const firstWithName, maxName = 3, 64
	var software string
	if version >= firstWithName {
		in := cursor.Cursor{Rest: rest}
		in.Text() // the client id
		in.Flexible = true
		in.SkipTags()
		name := in.Text()
		software = string(name[:min(len(name), maxName)]) // the queue is not charged for it
	}
	c.queue <- pending{correlation: correlation, respond: func() kmsg.Response {
		if software != "" {
			c.fetcher.SetSoftware(software)
			c.shares.SetSoftware(software)
		}
		return c.srv.apiVersions(version)
	}}
}

func (c *conn) readWithin(d time.Duration) {
	deadline := c.login.deadline // requests before the login do not extend it
	if c.trusted() {
		deadline = time.Now().Add(d)
	}
	c.setReadDeadline(deadline)
}

// readBody reads size bytes. It allocates and charges in proportion to the bytes that have arrived,
// so a false size costs little. If pooled is not nil, it must be empty, and then holds the result.
func (c *conn) readBody(ctx context.Context, size int, to *memory.Charge, pooled *memory.Bytes) ([]byte, error) {
	var body []byte
	for charged := 0; len(body) < size; {
		have := len(body)
		want := min(size, max(16*have, smallRequest))
		capacity := want
		if pooled != nil {
			capacity = memory.Capacity(want)
		}
		if err := c.budget.Reserve(ctx, to, capacity-charged); err != nil {
			return nil, err
		}
		charged = capacity
		if pooled == nil {
			body = append(make([]byte, 0, want), body...)[:want]
		} else {
			buf := pooled.Grow(want - have)
			*buf = (*buf)[:want]
			body = *buf
		}
		for part := range slices.Chunk(body[have:], transferStep) {
			if have > 0 { // the start of the body shares the header's deadline
				c.readWithin(transferTimeout)
			}
			if _, err := io.ReadFull(c.in, part); err != nil {
				return nil, err
			}
		}
	}
	return body, nil
}

func (r *request) isSASL() bool {
	return r.Request != nil && (r.Key() == kmsg.SASLHandshake.Int16() || r.Key() == kmsg.SASLAuthenticate.Int16())
}

func (r *request) decode() error {
	if err := r.ReadFrom(r.body); err != nil {
		return protocol.Refuse("%s version %d is malformed: %v", kmsg.NameForKey(r.Key()), r.GetVersion(), err)
	}
	return nil
}

func (c *conn) dispatch(ctx context.Context, r *request) error {
	switch key := kmsg.Key(r.Key()); {
	case r.isSASL():
		return c.sasl(ctx, r)
	case c.loggedIn():
	case c.login.certificate != nil:
		if err := c.certificateLogin(ctx, string(r.clientID)); err != nil {
			return fmt.Errorf("%w: %w", errLogin, err)
		}
	case !c.srv.dev():
		return fmt.Errorf("%w: the client sent %s first; configure %s", errLogin, key.Name(), c.srv.offeredLogins())
	default:
		if err := c.devLogin(ctx, string(r.clientID)); err != nil {
			return err
		}
	}
	if r.Key() == kmsg.Produce.Int16() {
		// On the responder, a batch would wait for the responses to all earlier requests. The reader
		// therefore submits it.
		return c.produce(ctx, r)
	}
	if err := c.budget.Reserve(ctx, &r.charge, decodeFactor*len(r.body)); err != nil {
		return err
	}
	if err := r.decode(); err != nil {
		return err
	}
	handle, decoded := c.srv.apis[r.Key()].handle, r.Request
	c.enqueue(r, func() kmsg.Response {
		if c.login.lapsed.Load() { // requests that wait could otherwise carry this one far beyond the expiry
			c.stop(errExpired)
		}
		if ctx.Err() != nil {
			c.skipped = true
			return nil
		}
		response := handle(&c.handlers, ctx, decoded)
		response.SetVersion(decoded.GetVersion())
		restrictCodes(response)
		return response
	})
	return nil
}

// produce submits a request's batches, and leaves it to the responder to await them. The responder then
// owns the request's buffer, from which it may resend a batch until await returns.
func (c *conn) produce(ctx context.Context, raw *request) error {
	r := raw.Request.(*kmsg.ProduceRequest)
	entries, ok := produce.Decode(r, raw.body)
	if !ok {
		return protocol.Refuse("Produce version %d is malformed, or has more than %d topics and partitions", r.Version, produce.MaxEntries)
	}
	if err := c.budget.Reserve(ctx, &raw.charge, entries*produce.EntryBytes); err != nil {
		return err
	}
	await, err := c.producer.Submit(ctx, r, entries)
	if err != nil {
		return err
	}
	pooled := raw.pooled
	c.enqueue(raw, func() kmsg.Response {
		response, err := await()
		pooled.Release()
		if errors.Is(err, protocol.ErrReplaced) {
			c.closeAsReplaced()
		} else if err != nil {
			c.stop(err)
		}
		return response
	})
	return nil
}

// enqueue passes a request and its charge to the responder.
func (c *conn) enqueue(r *request, respond func() kmsg.Response) {
	c.queue <- pending{correlation: r.correlation, charge: r.charge, respond: respond}
	r.charge = memory.Charge{}
}
