// SPDX-License-Identifier: Apache-2.0

package netdial

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The last byte of an address says how its host behaves.
const (
	live    = "192.0.2.1"
	moved   = "192.0.2.2"
	silent  = "192.0.2.3"
	closed  = "192.0.2.4"
	hostile = "192.0.2.5"
	late    = "192.0.2.6" // connects just as its dial is cancelled
)

var (
	errClosed      = errors.New("connection refused")
	errCertificate = errors.New("bad certificate")
)

// answer is a resolver's behavior.
type answer struct {
	after time.Duration
	ips   string
	err   error
}

func (a answer) lookUp(ctx context.Context, _, _ string) (ips []netip.Addr, err error) {
	select {
	case <-time.After(a.after):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	for ip := range strings.FieldsSeq(a.ips) {
		ips = append(ips, netip.MustParseAddr(ip))
	}
	return ips, a.err
}

type rig struct {
	Race[string]
	names   names
	answer  answer
	lookups atomic.Int32
	losers  []string
}

func withRig(t *testing.T, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{}
		r.names.resolve = func(ctx context.Context, host string) ([]netip.Addr, error) {
			r.lookups.Add(1)
			return r.answer.lookUp(ctx, "ip", host)
		}
		r.Dial = dialByAddress
		r.Close = func(conn string) { r.losers = append(r.losers, conn) }
		r.Unreachable = func(err error) bool { return errors.Is(err, errClosed) }
		test(t, r)
		time.Sleep(2 * lookupTimeout) // the bubble fails if a lookup lasts longer
	})
}

func dialByAddress(ctx context.Context, ip netip.Addr) (string, error) {
	switch ip.String() {
	case silent:
		<-ctx.Done()
		return "", ctx.Err()
	case closed:
		return "", errClosed
	case hostile:
		return "", errCertificate
	case late:
		<-ctx.Done()
	}
	return ip.String(), nil
}

// attempt dials with a timeout of 2 s, as brokers and clients do. It returns the address or the error.
func (r *rig) attempt(t *testing.T) (string, time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	began := time.Now()
	conn, err := r.connect(ctx, &r.names, "n1")
	if err != nil {
		conn = err.Error()
	}
	return conn, time.Since(began)
}

func TestDialByName(t *testing.T) {
	gone := &net.DNSError{Name: "n1", Err: "no such host", IsNotFound: true}
	broken := &net.DNSError{Name: "n1", Err: "server misbehaving"}
	for name, c := range map[string]struct {
		known  string
		answer answer
		serial bool
		want   string
		took   time.Duration
	}{
		"a silent address":                {answer: answer{ips: silent + " " + live}, want: live, took: stagger},
		"a closed port":                   {answer: answer{ips: closed + " " + live}, want: live},
		"IPv4 first":                      {answer: answer{ips: "2001:db8::1 ::ffff:" + live}, want: live},
		"one at a time":                   {answer: answer{ips: late + " " + live}, serial: true, want: late, took: 2 * time.Second},
		"a refusal outranks no response":  {answer: answer{ips: closed + " " + hostile + " " + closed}, want: errCertificate.Error()},
		"a prompt answer wins":            {known: live, answer: answer{ips: moved}, want: moved},
		"a silent resolver":               {known: live, answer: answer{after: time.Hour}, want: live, took: stagger},
		"a failing resolver":              {known: live, answer: answer{err: broken}, want: live},
		"a failing resolver, a new name":  {answer: answer{err: broken}, want: broken.Error()},
		"a deleted name":                  {known: live, answer: answer{err: gone}, want: gone.Error()},
		"a late answer, a silent address": {known: silent, answer: answer{after: time.Second, ips: moved}, want: moved, took: time.Second},
		"a late answer, a closed port":    {known: closed, answer: answer{after: time.Second, ips: moved}, want: moved, took: time.Second},
		"no answer, a closed port":        {known: closed, answer: answer{after: time.Hour}, want: errClosed.Error(), took: 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig) {
				r.answer = answer{ips: c.known}
				r.attempt(t)
				r.answer, r.Serial = c.answer, c.serial
				if got, took := r.attempt(t); got != c.want || took != c.took {
					t.Errorf("got %q after %v, want %q after %v", got, took, c.want, c.took)
				}
			})
		})
	}
}

func TestLookupOutlivesTheAttemptThatBeganIt(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.answer = answer{after: 5 * time.Second, ips: live}
		const slow = "lookup n1: the resolver has not responded"
		for i, want := range []string{slow, slow, live} {
			if got, _ := r.attempt(t); got != want {
				t.Errorf("attempt %d: got %q, want %q", i, got, want)
			}
		}
		if n := r.lookups.Load(); n != 1 {
			t.Errorf("%d lookups", n)
		}
	})
}

func TestConnectionThatLosesIsClosed(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		r.answer = answer{ips: late + " " + live}
		if got, _ := r.attempt(t); got != live || len(r.losers) != 1 || r.losers[0] != late {
			t.Errorf("got %q, and closed %q", got, r.losers)
		}
	})
}

func TestNextNameserverIsAskedAfterASecond(t *testing.T) {
	for want, c := range map[string]struct {
		first, second answer
		took          time.Duration
	}{
		moved: {answer{after: 5 * time.Second, ips: live}, answer{ips: moved}, nameserverPatience},
		live:  {answer{after: 5 * time.Second, ips: live}, answer{err: errSkipped}, 5 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			ips, err := hedge(t.Context(), "n1", c.first.lookUp, []lookupFunc{c.second.lookUp})
			if err != nil || ips[0].String() != want || time.Since(began) != c.took {
				t.Errorf("got %v, %v after %v, want %s after %v", ips, err, time.Since(began), want, c.took)
			}
		})
	}
}

func TestSkippingPassesOverOnlyTheFirstNameservers(t *testing.T) {
	system := &net.Resolver{Dial: func(context.Context, string, string) (net.Conn, error) { return nil, errClosed }}
	r := skipping(system, 2)
	for _, server := range []string{"a", "a", "b", "c", "a", "b", "c"} {
		if _, err := r.Dial(t.Context(), "udp", server); errors.Is(err, errClosed) != (server == "c") {
			t.Errorf("nameserver %s: %v", server, err)
		}
	}
}
