// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"time"
)

// A direction of a delayed pipe holds at most 4 MiB, as a loopback socket does.
const (
	maxChunk  = 16 << 10
	maxChunks = 256
)

// tcpConn is an end of a pipe with the addresses of a TCP connection.
type tcpConn struct {
	net.Conn
	local, remote net.Addr
}

func (c tcpConn) LocalAddr() net.Addr  { return c.local }
func (c tcpConn) RemoteAddr() net.Addr { return c.remote }

// chunk is a part of a write that is in flight.
type chunk struct {
	data []byte
	due  time.Time
}

// course is how data travels in one direction of a connection.
type course struct {
	delay func(bytes int) time.Duration // called once for each chunk
	await func(bytes int)               // blocks while a chunk of that size does not get through
}

// delayedPipe returns the ends of a connection from loopback to a listener. The delay also lets
// virtual time pass while a test repeats a request in a loop.
func (n *Network) delayedPipe(listener net.Addr, delay time.Duration) (near, far net.Conn) {
	near, nearSide := net.Pipe()
	far, farSide := net.Pipe()
	direct := course{delay: func(int) time.Duration { return delay }, await: func(int) {}}
	n.forward(nearSide, farSide, direct)
	n.forward(farSide, nearSide, direct)
	caller := net.TCPAddrFromAddrPort(n.freePort(netip.AddrFrom4([4]byte{127, 0, 0, 1})))
	return tcpConn{near, caller, listener}, tcpConn{far, listener, caller}
}

// forward copies one direction of a connection. Once src has ended and its data has arrived, it closes
// dst, which ends the other direction.
func (n *Network) forward(src, dst net.Conn, way course) {
	inFlight := make(chan chunk, maxChunks)
	n.running.Go(func() {
		defer close(inFlight)
		buf := make([]byte, maxChunk)
		for {
			size, err := src.Read(buf)
			if err != nil {
				return
			}
			inFlight <- chunk{bytes.Clone(buf[:size]), time.Now().Add(way.delay(size))}
		}
	})
	n.running.Go(func() {
		defer func() { _ = dst.Close() }() // never fails
		stop := context.AfterFunc(n.life, func() { _ = dst.Close() })
		defer stop()
		for c := range inFlight {
			time.Sleep(time.Until(c.due))
			way.await(len(c.data))
			// If the receiver has closed, the data is dropped. Closing src here would lose the
			// receiver's last writes, which may still be in flight.
			_, _ = dst.Write(c.data)
		}
		way.await(0) // a cut also hides the end of a connection
	})
}
