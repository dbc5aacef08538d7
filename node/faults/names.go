// SPDX-License-Identifier: Apache-2.0

package faults

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"regexp"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"margay.dev/wire/netdial"
)

// Names is the entry that makes a broker look up a name before each dial. The harness sets [NamesWanted]
// before the broker starts. [InstallResolver] replaces that with [NamesInUse].
const Names = 3

// The values of the [Names] entry.
const (
	NamesWanted Fault = 1 << iota
	NamesInUse
)

// LookupDelay is the entry for the response time of the broker's nameserver, in units of [LookupStep].
const LookupDelay = 4

// LookupStep is the unit of the [LookupDelay] entry.
const LookupStep = 100 * time.Millisecond

// InstallResolver replaces [net.DefaultResolver] with a [Resolver] if the table at path asks for it. Call
// it before the process looks up any name. If path is empty, it does nothing.
func InstallResolver(path string) error {
	if path == "" {
		return nil
	}
	t, err := Open(path)
	if err != nil || t[Names] == 0 {
		return err
	}
	net.DefaultResolver = Resolver(func() time.Duration { return time.Duration(t[LookupDelay]) * LookupStep })
	return Set(path, Names, NamesInUse)
}

// lookUp waits as a dial would if the server at port had a name.
func (t Table) lookUp(ctx context.Context, port int) error {
	if !t.has(Names, NamesInUse) {
		return nil
	}
	_, err := netdial.Race[netip.Addr]{
		Dial:  func(_ context.Context, ip netip.Addr) (netip.Addr, error) { return ip, nil },
		Close: func(netip.Addr) {},
	}.Connect(ctx, fmt.Sprintf("port%d.test.", port))
	if err != nil {
		return &net.OpError{Op: "dial", Err: err} // proves to the caller that no request was sent
	}
	return nil
}

// localName matches the names of a local cluster, in any search domain.
var localName = regexp.MustCompile(`^(b|cp|port)\d+\.`)

// Resolver returns a resolver whose nameserver is in memory, and responds after delay(). It resolves the
// names of a local cluster's processes, such as b1 and cp1, to 127.0.0.1. Other names exist only if the
// hosts file has them.
func Resolver(delay func() time.Duration) *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go func() { // ends at the latest when the resolver closes near
			_ = serveQuery(far, delay()) // the resolver reports a missing response
			_ = far.Close()
		}()
		return near, nil
	}}
}

// serveQuery responds to one query in the framing of DNS over TCP.
func serveQuery(conn net.Conn, delay time.Duration) error {
	var size uint16
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return err
	}
	query := make([]byte, size)
	if _, err := io.ReadFull(conn, query); err != nil {
		return err
	}
	response, err := respond(query)
	if err != nil {
		return err
	}
	if err := conn.SetReadDeadline(time.Now().Add(delay)); err != nil {
		return err
	}
	_, _ = conn.Read(query) // a sleep that ends early if the resolver abandons the query
	_, err = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response...))
	return err
}

func respond(query []byte) ([]byte, error) {
	var m dnsmessage.Message
	if err := m.Unpack(query); err != nil {
		return nil, err
	}
	m.Header = dnsmessage.Header{ID: m.ID, Response: true, Authoritative: true}
	for _, q := range m.Questions {
		if !localName.MatchString(q.Name.String()) {
			m.RCode = dnsmessage.RCodeNameError
		} else if q.Type == dnsmessage.TypeA {
			m.Answers = append(m.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
				Body:   &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}},
			})
		}
	}
	return m.Pack()
}
