// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

func newRand() *backoff.Rand { return backoff.NewRand(rand.New(rand.NewPCG(1, 2))) }

func TestWaitsFollowEachAddressAndItsLatestRoundTrip(t *testing.T) {
	p := NewPacer(2*time.Second, newRand())
	want := func(address string, timeout time.Duration, far bool) {
		t.Helper()
		if w := p.Waits(address); w.Timeout() != timeout || w.Patience() != timeout/4 || w.Far() != far {
			t.Errorf("%s: got %v, %v and far = %t; want %v, its quarter and %t", address, w.Timeout(), w.Patience(), w.Far(), timeout, far)
		}
	}
	want("unknown", 2*time.Second, false)
	p.measure("near", time.Millisecond)
	p.measure("far", time.Second)
	want("near", 2*time.Second, false)
	want("far", 16*time.Second, true)
	want("unknown", 16*time.Second, true)
	p.measure("far", time.Millisecond) // the broker was only busy
	want("far", 2*time.Second, false)
}

// failingLink returns a link whose dials fail as fail says, and a function that returns when they began.
func failingLink(t *testing.T, timeout time.Duration, fail func(context.Context) error) (*Link, func() []time.Duration) {
	var mu sync.Mutex
	var dials []time.Duration
	start, rng := time.Now(), newRand()
	l := New(Config{
		Addresses: []string{"a"}, Established: true, Pacer: NewPacer(timeout, rng), Rand: rng, Logger: slog.New(slog.DiscardHandler),
		Dial: func(ctx context.Context, _ string, _ DialOptions) (session.Conn, error) {
			mu.Lock()
			dials = append(dials, time.Since(start))
			mu.Unlock()
			return nil, code.New(code.Unavailable, "%w", fail(ctx))
		},
	})
	t.Cleanup(l.Close)
	return l, func() []time.Duration {
		mu.Lock()
		defer mu.Unlock()
		return slices.Clone(dials)
	}
}

func connectFor(t *testing.T, l *Link, d time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	_, err := l.Conn(ctx)
	return err
}

func TestImpatientCallersShareOneDialWhoseTimeoutDoubles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, dials := failingLink(t, time.Second, func(ctx context.Context) error {
			wait.Sleep(ctx, time.Hour)
			return ctx.Err()
		})
		for range 400 {
			connectFor(t, l, 70*time.Millisecond)
		}
		began := dials()
		if len(began) != 6 {
			t.Fatalf("dials began at %v, want six", began)
		}
		for i, seconds := range []int{1, 2, 4, 8, 8} {
			if pause := began[i+1] - began[i] - time.Duration(seconds)*time.Second; pause < 0 || pause > backoff.Cap {
				t.Errorf("dials began at %v, want %d s and a pause after dial %d", began, seconds, i)
			}
		}
		time.Sleep(time.Minute)
		if got := dials(); len(got) != len(began) {
			t.Errorf("dials continued without a caller: %v", got)
		}
	})
}

func TestPausesGrowOnlyForABusyBroker(t *testing.T) {
	for name, tc := range map[string]struct {
		cause       error
		least, most int // dials in a minute
	}{
		"down": {errors.New("connection refused"), 100, 150},
		"busy": {session.ErrBusy, 15, 40},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, dials := failingLink(t, DefaultTimeout, func(context.Context) error { return tc.cause })
				if err := connectFor(t, l, time.Minute); !errors.Is(err, tc.cause) {
					t.Errorf("got %v, want it to wrap %v", err, tc.cause)
				}
				began := dials()
				if len(began) < tc.least || len(began) > tc.most {
					t.Errorf("%d dials, want %d to %d", len(began), tc.least, tc.most)
				}
				for i, at := range began[1:] {
					if pause := at - began[i]; pause > max(backoff.Cap, began[i]/3) {
						t.Errorf("a pause of %v after %v", pause, began[i])
					}
				}
			})
		})
	}
}

func TestDialLastsWhileTheBrokerConfirmsItsWait(t *testing.T) {
	for name, tc := range map[string]struct{ confirmsFor, want time.Duration }{
		"silent":       {0, DefaultTimeout},
		"falls silent": {20 * time.Second, 20*time.Second + DefaultTimeout},
		"never admits": {time.Hour, maxQueued + DefaultTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, _ := failingLink(t, DefaultTimeout, nil)
				began := time.Now()
				l.cfg.Dial = func(ctx context.Context, _ string, options DialOptions) (session.Conn, error) {
					for wait.Sleep(ctx, time.Second) && time.Since(began) <= tc.confirmsFor {
						if options.Queued(); l.cfg.Pacer.SinceQueued() != 0 {
							t.Error("the pacer does not report the wait")
						}
					}
					<-ctx.Done()
					return nil, ctx.Err()
				}
				_, err := l.dialTransport(t.Context(), "a")
				if took := time.Since(began); !errors.Is(err, context.DeadlineExceeded) || took > tc.want || took < tc.want-time.Second {
					t.Errorf("the dial ended after %v with %v, want a timeout after %v", took, err, tc.want)
				}
				if l.cfg.Pacer.SinceQueued() == 0 {
					t.Error("the pacer still reports the wait")
				}
			})
		})
	}
}

func TestClientKeepsOnlyThePlacesInQueuesThatItNeeds(t *testing.T) {
	for name, tc := range map[string]struct{ wanted, want int32 }{
		"no caller waits":  {0, 1},
		"one caller waits": {1, 1},
		"all callers wait": {3, 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pacer := NewPacer(DefaultTimeout, newRand())
				var queued, queuedAndWanted atomic.Int32
				for i := range int32(3) {
					l, _ := failingLink(t, DefaultTimeout, nil)
					l.cfg.Pacer, l.cfg.Addresses = pacer, []string{fmt.Sprint("broker", i)}
					patience := 2 * time.Second
					if i < tc.wanted {
						patience = time.Minute
					}
					l.cfg.Dial = func(ctx context.Context, _ string, options DialOptions) (session.Conn, error) {
						queued.Add(1)
						defer queued.Add(-1)
						if i < tc.wanted {
							queuedAndWanted.Add(1) // a second dial would have lost its place
						}
						for wait.Sleep(ctx, 1500*time.Millisecond) {
							options.Queued()
						}
						return nil, ctx.Err()
					}
					ctx, cancel := context.WithTimeout(t.Context(), patience)
					defer cancel()
					go func() { _, _ = l.Conn(ctx) }()
				}
				time.Sleep(20 * time.Second)
				if queued.Load() != tc.want || queuedAndWanted.Load() != tc.wanted {
					t.Errorf("%d dials wait, and the callers needed %d; want %d and %d", queued.Load(), queuedAndWanted.Load(), tc.want, tc.wanted)
				}
			})
		})
	}
}
