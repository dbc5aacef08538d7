// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// proxy relays one client's plaintext connections to the brokers. It sees what a client library hides by
// reconnecting and retrying: connections that a broker closes, and error codes in transactions.
type proxy struct {
	tb    testing.TB
	seeds []string
	ports map[int32]int32 // the proxy's port for each broker's port

	mu      sync.Mutex
	ended   int      // successful EndTxn responses
	closed  []string // the last request of each connection that a broker has closed
	refused []string // error codes after the first transaction, which may wait for the coordinators to load
}

// startProxy listens once for each broker, until the test ends.
func startProxy(tb testing.TB, brokers []string) *proxy {
	tb.Helper()
	p := &proxy{tb: tb, ports: map[int32]int32{}}
	ctx := tb.Context()
	var running sync.WaitGroup
	tb.Cleanup(running.Wait)
	listeners := map[string]net.Listener{}
	for _, broker := range brokers {
		address, err := net.ResolveTCPAddr("tcp", broker)
		must(tb, err)
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
		must(tb, err)
		context.AfterFunc(ctx, func() { _ = l.Close() })
		listeners[broker] = l
		p.seeds = append(p.seeds, l.Addr().String())
		p.ports[int32(address.Port)] = int32(l.Addr().(*net.TCPAddr).Port)
	}
	for broker, l := range listeners {
		running.Go(func() {
			for {
				client, err := l.Accept()
				if err != nil {
					return
				}
				running.Go(func() { p.relay(ctx, client, broker) })
			}
		})
	}
	return p
}

// relay serves one connection until either side closes it.
func (p *proxy) relay(ctx context.Context, client net.Conn, address string) {
	defer client.Close()
	broker, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		if ctx.Err() == nil {
			p.tb.Errorf("proxy: %v", err)
		}
		return
	}
	// The proxy closes its connection to the broker only by ending ctx, so any other end is the broker's.
	ctx, leave := context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { _, _ = broker.Close(), client.Close() })
	var (
		forwarding sync.WaitGroup
		mu         sync.Mutex
		requests   = map[uint32]kmsg.Request{} // by correlation id; they hold only the key and the version
		last       = "no request"
	)
	defer forwarding.Wait()
	defer leave()
	forwarding.Go(func() {
		defer leave()
		for {
			frame, err := (&socket{Conn: client}).frame()
			if err != nil {
				return
			}
			r := kmsg.RequestForKey(int16(binary.BigEndian.Uint16(frame)))
			r.SetVersion(int16(binary.BigEndian.Uint16(frame[2:])))
			mu.Lock()
			requests[binary.BigEndian.Uint32(frame[4:])], last = r, kmsg.NameForKey(r.Key())
			mu.Unlock()
			_ = writeFrame(broker, frame) // a failure shows in the read from the broker
		}
	})
	for {
		frame, err := (&socket{Conn: broker}).frame()
		if err != nil {
			break
		}
		mu.Lock()
		r := requests[binary.BigEndian.Uint32(frame)]
		mu.Unlock()
		_ = writeFrame(client, p.inspect(r, frame)) // a failure shows in the read from the client
	}
	if ctx.Err() == nil {
		mu.Lock()
		defer mu.Unlock()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.closed = append(p.closed, last)
	}
}

func writeFrame(w io.Writer, frame []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	return err
}

// inspect records a response's error codes, and returns it with the proxy's ports in place of the brokers'.
func (p *proxy) inspect(to kmsg.Request, frame []byte) []byte {
	if to.Key() == kmsg.ApiVersions.Int16() { // its response may have another version than the request
		return frame
	}
	response, header := to.ResponseKind(), 4
	if response.IsFlexible() {
		header++
	}
	if err := response.ReadFrom(frame[header:]); err != nil {
		p.tb.Errorf("proxy: decode the response to %s: %v", kmsg.NameForKey(to.Key()), err)
		return frame
	}
	switch r := response.(type) {
	case *kmsg.MetadataResponse:
		for i := range r.Brokers {
			r.Brokers[i].Port = p.ports[r.Brokers[i].Port]
		}
	case *kmsg.FindCoordinatorResponse:
		r.Port = p.ports[r.Port]
		for i := range r.Coordinators {
			r.Coordinators[i].Port = p.ports[r.Coordinators[i].Port]
		}
	default:
		p.record(response)
		return frame
	}
	return response.AppendTo(slices.Clone(frame[:header]))
}

func (p *proxy) record(response kmsg.Response) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, code := range transactionCodes(response) {
		if code != 0 && p.ended > 0 {
			p.refused = append(p.refused, fmt.Sprint(kmsg.NameForKey(response.Key()), ": ", kerr.TypedErrorForCode(code).Message))
		}
	}
	if r, ok := response.(*kmsg.EndTxnResponse); ok && r.ErrorCode == 0 {
		p.ended++
	}
}

// transactionCodes returns a response's error codes, if its request is part of a transaction.
func transactionCodes(response kmsg.Response) (codes []int16) {
	switch r := response.(type) {
	case *kmsg.AddPartitionsToTxnResponse:
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				codes = append(codes, p.ErrorCode)
			}
		}
	case *kmsg.ProduceResponse:
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				codes = append(codes, p.ErrorCode)
			}
		}
	case *kmsg.TxnOffsetCommitResponse:
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				codes = append(codes, p.ErrorCode)
			}
		}
	case *kmsg.AddOffsetsToTxnResponse:
		codes = append(codes, r.ErrorCode)
	case *kmsg.EndTxnResponse:
		codes = append(codes, r.ErrorCode)
	}
	return codes
}

// expectUndisturbed requires that so many transactions have passed the proxy, and that the brokers have
// neither closed a connection nor returned an error.
func (p *proxy) expectUndisturbed(transactions int) {
	p.tb.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended < transactions {
		p.tb.Errorf("only %d of %d transactions have passed the proxy", p.ended, transactions)
	}
	if len(p.closed) > 0 {
		p.tb.Errorf("the brokers closed %d connections, after these requests: %q", len(p.closed), p.closed)
	}
	if len(p.refused) > 0 {
		p.tb.Errorf("the brokers returned %d errors: %q", len(p.refused), p.refused)
	}
}
