// SPDX-License-Identifier: Apache-2.0

package relay

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"margay.dev/internal/ports"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// relayed returns a network, a relay's port, and the server behind that relay.
func relayed(t *testing.T) (*Network, int, *net.TCPListener) {
	n, err := New()
	if err != nil {
		t.Skip(err)
	}
	server := must(net.ListenTCP("tcp4", net.TCPAddrFromAddrPort(public(0))))
	t.Cleanup(func() { server.Close() })
	server.SetDeadline(time.Now().Add(time.Minute))
	port := must(ports.Free(1))[0]
	t.Cleanup(must(n.Forward(func() string { return "server" }, port, server.Addr().(*net.TCPAddr).Port)))
	return n, port, server
}

func TestHeldDataArrivesAfterItsRetry(t *testing.T) {
	n, port, server := relayed(t)
	arrived := make(chan string, 2)
	open := func() net.Conn {
		near, far := must(net.Dial("tcp4", ports.Address(port))), must(server.Accept())
		far.SetDeadline(time.Now().Add(time.Minute))
		go func() {
			defer far.Close()
			data, _ := io.ReadAll(far)
			arrived <- string(data)
		}()
		return near
	}
	send := func(conn net.Conn, text string) {
		io.WriteString(conn, text)
		conn.Close()
	}
	first := open()
	n.Hold(port)
	send(first, "first")
	send(open(), "retry")
	early := <-arrived
	n.Heal()
	if late := <-arrived; early != "retry" || late != "first" {
		t.Errorf("got %q and then %q", early, late)
	}
}

func TestSilentPortAcceptsNoConnection(t *testing.T) {
	n, port, server := relayed(t)
	if !setDeaf(server, true) {
		t.Skip("the system refuses socket filters")
	}
	n.Silence(port)
	// On loopback, the kernel completes a handshake during the call, however busy the machine is.
	_, err := net.DialTimeout("tcp4", ports.Address(port), 100*time.Millisecond)
	if e, ok := errors.AsType[net.Error](err); !ok || !e.Timeout() {
		t.Errorf("a dial got %v, want a timeout", err)
	}
	n.Heal()
	must(net.DialTimeout("tcp4", ports.Address(port), time.Minute)).Close()
}
