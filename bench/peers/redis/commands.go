// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"net"
	"sync"

	"margay.dev/bench/peers/peer"
	"margay.dev/cluster/load"
)

// full is the most bytes buffered before a write, about what the kernel accepts at once.
const full = 64 << 10

var errClosed = errors.New("connection closed")

// commands sends XADDs, SETs or GETs over one connection. It pipelines up to the window, or makes a
// round trip each if the window is one. Redis responds in order.
type commands struct {
	*conn
	prefix string // starts each key of a SET or GET
	buf    []byte
	read   []byte // read buffer of a round trip
	whole  func(b []byte) (n int, failed, err error)
	done   load.Done
	under  *peer.UnderWay // nil if the window is one
	ended  sync.WaitGroup
}

// commands connects. whole parses one response, whose value has at most size bytes.
func (s *system) commands(ctx context.Context, done load.Done, whole func([]byte) (int, error, error), size int) (*commands, error) {
	conn, err := connect(ctx, s.addr)
	if err != nil {
		return nil, err
	}
	c := &commands{conn: conn, prefix: s.key, read: make([]byte, 0, size+64), whole: whole, done: done}
	if s.spec.InFlight > 1 {
		c.under = peer.NewUnderWay(s.spec.InFlight, done)
		responses := make([]byte, 0, max(64<<10, 4*(size+64)))
		c.ended.Go(func() { c.under.Fail(c.readWith(responses, c.tell)) })
	}
	return c, nil
}

func (c *commands) add(at int64) error {
	if c.under == nil {
		c.buf = c.buf[:0]
		return nil
	}
	return c.under.Add(at)
}

func (c *commands) send(at int64) error {
	if c.under == nil {
		c.done(at, 1, c.roundTrip())
		return nil
	}
	if len(c.buf) >= full {
		c.write()
	}
	return nil
}

// Flush sends the buffered commands.
func (c *commands) Flush(context.Context) error { //nolint:unparam // load.Flusher; what fails is told of command by command
	c.write()
	return nil
}

func (c *commands) write() {
	if len(c.buf) == 0 || c.under == nil {
		return
	}
	if _, err := c.nc.Write(c.buf); err != nil {
		c.under.Fail(err)
	}
	c.buf = c.buf[:0]
}

var errOne = errors.New("the one answer")

// roundTrip waits for the response in the calling goroutine, which avoids a wake-up.
func (c *commands) roundTrip() error {
	if _, err := c.nc.Write(c.buf); err != nil {
		return err
	}
	var failed error
	err := c.readWith(c.read, func(b []byte) (int, error) {
		n, f, err := c.whole(b)
		if err == nil && n > 0 {
			failed, err = f, errOne
		}
		return n, err
	})
	if errors.Is(err, errOne) {
		return failed
	}
	return err
}

// tell reports the complete responses in b together, and returns their length.
func (c *commands) tell(b []byte) (used int, err error) {
	good := 0
	for {
		n, failed, err := c.whole(b[used:])
		if n == 0 || failed != nil || err != nil {
			c.under.Tell(good, nil)
			good = 0
		}
		if n == 0 || err != nil {
			return used, err
		}
		used += n
		if failed != nil {
			c.under.Tell(1, failed)
			continue
		}
		good++
	}
}

// readWith reads until use fails, passing it all unconsumed bytes. buf must be able to hold a
// response.
func (c *commands) readWith(buf []byte, use func(b []byte) (used int, err error)) error {
	for {
		n, err := c.nc.Read(buf[len(buf):cap(buf)])
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				err = errClosed
			}
			return err
		}
		buf = buf[:len(buf)+n]
		used, err := use(buf)
		if err != nil {
			return err
		}
		buf = buf[:copy(buf, buf[used:])]
		if len(buf) == cap(buf) {
			return errProtocol // longer than any valid response
		}
	}
}

// Close closes the connection and fails the commands in flight.
func (c *commands) Close() error {
	err := c.conn.Close()
	c.ended.Wait()
	return err
}
