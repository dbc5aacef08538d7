// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"go.uber.org/goleak"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
)

// stream is the full name of the log that most tests use.
const stream = "default/default/orders"

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// within returns a context with the deadline for everything that a test waits for.
func within(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func connect(t testing.TB, b *fakebroker.Broker, opts ...client.Option) *client.Client {
	t.Helper()
	opts = append([]client.Option{client.WithCA(b.CA), client.WithToken("secret")}, opts...)
	c, err := client.Connect(within(t), b.Address(), opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// withGrowingTimeout runs a scenario in which a timeout must expire in one step but not in another.
// If try returns an error, the machine may have stalled, so it runs again with twice the timeout.
func withGrowingTimeout(t testing.TB, timeout time.Duration, try func(time.Duration) error) {
	t.Helper()
	for err := try(timeout); err != nil; err = try(timeout) {
		t.Logf("with a timeout of %v: %v", timeout, err)
		if timeout *= 2; timeout > 10*time.Second {
			t.FailNow()
		}
	}
}

func value(i int) string { return fmt.Sprintf("v%06d", i) }

// take reads n records.
func take(t testing.TB, s *client.Subscription, n int) []client.Record {
	t.Helper()
	var out []client.Record
	if n == 0 {
		return out
	}
	for rec, err := range s.Records(within(t)) {
		if err != nil {
			t.Fatalf("after %d of %d records: %v", len(out), n, err)
		}
		if out = append(out, rec); len(out) == n {
			break
		}
	}
	if len(out) < n {
		t.Fatalf("the subscription ended after %d of %d records", len(out), n)
	}
	return out
}

// all reads until the subscription ends.
func all(t testing.TB, s *client.Subscription) []client.Record {
	t.Helper()
	var out []client.Record
	for rec, err := range s.Records(within(t)) {
		if err != nil {
			t.Fatalf("after %d records: %v", len(out), err)
		}
		out = append(out, rec)
	}
	return out
}

func wantError(t testing.TB, err, want error, class client.Class) {
	t.Helper()
	e := client.AsError(err)
	if e == nil || !errors.Is(err, want) || e.Class != class {
		t.Fatalf("error is %v, want %v of class %v", err, want, class)
	}
}
