// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"os"
	"time"

	"margay.dev/wire/code"
)

// maxEarly limits the messages kept for a lane that is still opening: a msgStop and a msgReset.
const maxEarly = 2

// linkStandstill is how long the link may take nothing. The write timeout is for a single lane, and must not end
// the connection before its idle timeout.
func (c Config) linkStandstill() time.Duration { return max(c.WriteTimeout, c.Idle) }

// linkKeepAlive is the keepalive interval, shortened so that one and a half of it stay within maxSilence.
func (c Config) linkKeepAlive() time.Duration { return min(c.KeepAlive, maxSilence*2/3) }

// post sends a message on the link without waiting. When the session has ended it is dropped.
func (c *tlsConn) post(m message) {
	c.queue(m)
	c.checkOutbox()
}

// checkOutbox ends the session if the peer does not read its link.
func (c *tlsConn) checkOutbox() {
	c.state.Lock()
	full := len(c.outbox) > maxOutbox
	c.state.Unlock()
	if full {
		c.finish(code.New(code.Unavailable, "connection: the peer has stopped reading control messages"), nil)
	}
}

// put adds a message to the outbox and starts the write. The caller holds state.
func (c *tlsConn) put(m message) {
	c.outbox = m.append(c.outbox)
	c.flush()
}

// flush starts the write of the outbox. The caller holds state.
func (c *tlsConn) flush() {
	if !c.sending && len(c.outbox) > 0 && !c.writeOutbox() {
		c.sending = c.spawn(c.send)
	}
}

// send writes the outbox and returns when it is empty, so an idle session has only one goroutine.
func (c *tlsConn) send() {
	if err := c.raw.out.drain(); err != nil {
		c.finish(c.linkError(err), nil)
		return
	}
	var spare []byte
	for {
		c.state.Lock()
		batch := c.outbox
		c.outbox = spare[:0]
		c.callNextWriter()
		if len(batch) == 0 {
			c.sending = false
			over := c.err != nil
			c.outbox = nil
			c.state.Unlock()
			if over { // the close message has been written
				_ = c.tls.CloseWrite()
				c.raw.shut()
				_ = c.raw.SetReadDeadline(time.Now().Add(heardWithin))
			}
			return
		}
		if c.err != nil {
			c.raw.finishBy(time.Now().Add(lastWord))
		}
		c.state.Unlock()
		if _, err := c.tls.Write(batch); err != nil {
			c.finish(c.linkError(err), nil)
			return
		}
		spare = batch
	}
}

// linkError converts a failure of the link. Except for protocol errors, the code is Unavailable:
// the peer may return, and applies nothing new meanwhile.
func (c *tlsConn) linkError(err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return code.New(code.Unavailable, "connection: nothing received from the peer for %v", c.cfg.Idle)
	}
	e := code.From(convert("connection", err))
	if e.Code != code.Protocol {
		e = code.New(code.Unavailable, "connection: %w", err)
	}
	return e
}

// showLife pings the peer if it has been silent.
func (c *tlsConn) showLife() {
	c.state.Lock()
	defer c.state.Unlock()
	if c.err != nil {
		return
	}
	silence := time.Since(c.heard)
	every := c.cfg.linkKeepAlive()
	patience := every / 2
	if c.sharesLink {
		// The link carries the client's Ping frames, one each KeepAlive. Only a missed one needs an Alive.
		patience = min(every*3/2, c.cfg.Idle/2)
	}
	next := every
	if silence >= patience {
		c.probe()
		c.flush()
	} else if c.sharesLink {
		next = patience - silence
	}
	c.alive.Reset(next)
}

// listen reads the link until the session has ended and the peer has hung up or timed out.
func (c *tlsConn) listen() {
	defer func() { _ = c.raw.Close() }()
	for {
		c.state.Lock()
		if c.err == nil { // otherwise finish has set the deadline
			_ = c.raw.SetReadDeadline(time.Now().Add(c.cfg.Idle)) // the read reports any error
		}
		c.state.Unlock()
		m, err := readMessage(c.tls)
		if err == nil {
			err = c.take(m)
		}
		switch e := c.linkError(err); {
		case err == nil:
		case errors.Is(e, code.Protocol):
			c.abort(code.Protocol, code.From(e).Message)
			c.raw.drain(lastWord + heardWithin)
			return
		default:
			c.finish(e, nil)
			return
		}
	}
}

// take handles a link message. An unknown lane is not an error, because messages can cross.
func (c *tlsConn) take(m message) error {
	c.state.Lock()
	c.heard = time.Now()
	s := c.lanes[m.lane]
	client := !c.isServer()
	if early, opening := c.opening[m.lane]; opening && len(early) < maxEarly && (m.kind == msgReset || m.kind == msgStop) {
		c.opening[m.lane] = append(early, m)
	}
	c.state.Unlock()
	switch m.kind {
	case msgAlive:
		if m.code == 1 {
			c.post(message{kind: msgAlive})
		} else {
			c.takeReply()
		}
	case msgReset, msgStop:
		if s != nil {
			s.hear(m)
			// The lane never arrived or has already ended, so its permit is free.
		} else if !client && m.kind == msgReset {
			c.post(message{kind: msgDone, lane: m.lane})
		}
	case msgDone:
		if !client {
			return code.New(code.Protocol, "the client sent a lane-done control message, which only a server may send")
		}
		c.state.Lock()
		c.done(m.lane)
		c.state.Unlock()
	case msgData, msgCredit, msgFinish, msgMoved:
		defer c.checkOutbox()
		return c.takeShared(m)
	case msgClose:
		c.closedByPeer.Store(true)
		c.finish(closeError("connection", m.code, true, m.text), nil)
	default:
		return unexpectedMessage(m)
	}
	return nil
}

func unexpectedMessage(m message) error {
	return code.New(code.Protocol, "unexpected connection control message of type %d", m.kind)
}
