// SPDX-License-Identifier: Apache-2.0

// Package netdial connects to a host by name, even if the resolver is slow or an address is dead. It is
// importable only because several modules need it.
//
//  1. A dial starts a lookup, or joins the one in flight. The lookup outlives the dial, so that a caller
//     with a short timeout succeeds at a later attempt.
//  2. If the lookup is slow or fails, the dial tries the host's last known addresses. It adds the new
//     ones when they arrive.
//  3. Addresses are tried 250 ms apart, IPv4 first, and the first connection wins.
//
// The Python and TypeScript clients follow the same rule. The tests of all three read testdata/cases.json.
//
// This package is not an API: it changes freely between releases.
package netdial

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"
)

// stagger is the head start of each address over the next, as RFC 8305 recommends. A lookup has the same
// head start over the last known addresses.
const stagger = 250 * time.Millisecond

// Race says how to connect to the addresses of a host. Dial and Close are required.
type Race[C any] struct {
	// Dial connects to one address. It must return promptly once ctx has ended.
	Dial func(ctx context.Context, ip netip.Addr) (C, error)
	// Close closes a connection that has lost the race.
	Close func(C)
	// Serial makes each dial wait until the one before it has failed.
	Serial bool
	// LookupTimeout limits the wait for the host's first addresses. If it is zero, only the context does.
	LookupTimeout time.Duration
	// Unreachable reports whether an error means only that no server responded. Any later error replaces
	// such a one. If it is nil, the first error is returned.
	Unreachable func(error) bool
}

// Connect returns the first connection to host, which is a name or an IP address. If it had no address
// to dial, the error is a [*net.DNSError], or that of a cancelled ctx. No dial outlives the call.
func (r Race[C]) Connect(ctx context.Context, host string) (C, error) {
	return r.connect(ctx, &processNames, host)
}

func (r Race[C]) connect(ctx context.Context, n *names, host string) (C, error) {
	var none C
	if err := ctx.Err(); err != nil {
		return none, err // quic-go may finish a handshake before it notices
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return r.Dial(ctx, ip.Unmap())
	}
	lookingUp := ctx
	if r.LookupTimeout > 0 {
		var cancel context.CancelFunc
		lookingUp, cancel = context.WithTimeout(ctx, r.LookupTimeout)
		defer cancel()
	}
	ips, late, err := n.addresses(lookingUp, host)
	if err != nil {
		return none, err
	}
	return r.run(ctx, ips, late)
}

// LookupHost is like [net.Resolver.LookupHost], with steps 1 and 2 of a dial. It is for a library that has
// to try each address itself. A slow lookup's new addresses reach only the next call.
func LookupHost(ctx context.Context, host string) (addresses []string, _ error) {
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{host}, nil
	}
	ips, _, err := processNames.addresses(ctx, host)
	for _, ip := range ips {
		addresses = append(addresses, ip.String())
	}
	return addresses, err
}

// addresses looks up a host. If it returns the last known addresses, late is the lookup in flight.
func (n *names) addresses(ctx context.Context, host string) (ips []netip.Addr, late *lookup, _ error) {
	l, known := n.begin(host)
	var impatient <-chan time.Time
	if len(known) > 0 {
		impatient = time.After(stagger)
	}
	select {
	case <-impatient:
		return known, l, nil
	case <-l.done:
		return l.ips, nil, l.err
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.Canceled) {
			return nil, nil, ctx.Err()
		}
		return nil, nil, &net.DNSError{Name: host, Err: "the resolver has not responded", IsTimeout: true, UnwrapErr: ctx.Err()}
	}
}

// outcome is the result of one dial.
type outcome[C any] struct {
	conn C
	err  error
}

// run dials ips, of which there is at least one, and the further addresses that late finds. late may be nil.
func (r Race[C]) run(ctx context.Context, ips []netip.Addr, late *lookup) (C, error) {
	ctx, cancel := context.WithCancel(ctx)
	outcomes := make(chan outcome[C])
	running := 0
	defer func() {
		cancel()
		for range running {
			if o := <-outcomes; o.err == nil {
				r.Close(o.conn)
			}
		}
	}()
	var resolved <-chan struct{}
	if late != nil {
		resolved = late.done
	}
	var tried []netip.Addr
	var failure outcome[C]
	for running > 0 || len(ips) > 0 || resolved != nil {
		var next <-chan time.Time
		if len(ips) > 0 && (running == 0 || !r.Serial) {
			ip := ips[0]
			ips = ips[1:]
			tried = append(tried, ip)
			running++
			go func() {
				conn, err := r.Dial(ctx, ip)
				outcomes <- outcome[C]{conn, err}
			}()
			next = time.After(stagger)
		}
		var ended <-chan struct{}
		if running == 0 { // otherwise a dial reports it, with more detail
			ended = ctx.Done()
		}
		select {
		case <-next:
		case <-ended:
		case <-resolved:
			resolved = nil
			ips = slices.DeleteFunc(slices.Clone(late.ips), func(ip netip.Addr) bool { return slices.Contains(tried, ip) })
		case o := <-outcomes:
			running--
			if o.err == nil {
				return o.conn, nil
			}
			if failure.err == nil || (r.Unreachable != nil && r.Unreachable(failure.err)) {
				failure = o
			}
		}
		if ctx.Err() != nil {
			ips, resolved = nil, nil
		}
	}
	return failure.conn, failure.err
}

// Curves returns the CurvePreferences for a connection to a Margay server.
//
// The list equals Go's default, so a proxy that allows only one of them still works. But without an explicit
// list, a client also generates a P-384 key for each handshake. That takes milliseconds, and our servers never use it.
func Curves() []tls.CurveID {
	return []tls.CurveID{
		tls.X25519MLKEM768, tls.SecP256r1MLKEM768, tls.SecP384r1MLKEM1024,
		tls.X25519, tls.CurveP256, tls.CurveP384, tls.CurveP521,
	}
}
