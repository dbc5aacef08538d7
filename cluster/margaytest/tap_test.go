// SPDX-License-Identifier: Apache-2.0

package margaytest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// tapped runs a test in virtual time, with the queue mail and the stream audit.
func tapped(t *testing.T, test func(*testing.T, *margaytest.Node, *margaytest.Tap)) {
	synctest.Test(t, func(t *testing.T) {
		n := margaytest.Start(t)
		if _, err := n.Admin().EnsureQueue(t.Context(), control.QueueSpec{Name: "mail"}); err != nil {
			t.Fatal(err)
		}
		if _, err := n.Admin().EnsureStream(t.Context(), control.StreamSpec{Name: "audit"}); err != nil {
			t.Fatal(err)
		}
		test(t, n, n.Tap())
	})
}

func audited(t *testing.T, n *margaytest.Node) (values []string) {
	t.Helper()
	s, err := n.Connect().Subscribe(t.Context(), "audit", client.FromEarliest(), client.UntilMark())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for r, err := range s.Records(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		values = append(values, string(r.Value))
	}
	return values
}

func TestDisconnectAtATrapRedeliversOnlyAnUnacknowledgedMessage(t *testing.T) {
	for at, want := range map[string]int{"before ack mail": 2, "after ack mail": 1} {
		t.Run(at, func(t *testing.T) {
			tapped(t, func(t *testing.T, n *margaytest.Node, tap *margaytest.Tap) {
				trap := tap.Trap(at)
				if _, err := n.Connect().Queue("mail").Push(t.Context(), client.Record{Value: []byte("hello")}); err != nil {
					t.Fatal(err)
				}
				mailers, err := tap.Connect().Queue("mail").Consume(t.Context(), "mailers")
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second) // less than the ack wait
				defer cancel()
				var deliveries int
				var worker sync.WaitGroup
				worker.Go(func() {
					_ = mailers.Handle(ctx, 1, func(context.Context, *client.Message) error {
						deliveries++
						return nil
					})
				})
				trap.Wait()
				tap.Disconnect()
				if worker.Wait(); deliveries != want {
					t.Errorf("got %d deliveries, want %d", deliveries, want)
				}
			})
		})
	}
}

func TestTrapHoldsAPublishAndDecidesItsOutcome(t *testing.T) {
	for _, c := range []struct {
		at          string
		unknown     bool
		held, final []string
	}{
		{"before publish audit #2", false, []string{"1"}, []string{"1", "2", "3"}},
		{"before publish audit #2", true, []string{"1"}, []string{"1", "3"}},
		{"after publish audit #2", true, []string{"1", "2"}, []string{"1", "2", "3"}},
	} {
		t.Run(fmt.Sprint(c.at, " ", c.unknown), func(t *testing.T) {
			tapped(t, func(t *testing.T, n *margaytest.Node, tap *margaytest.Tap) {
				trap, audit := tap.Trap(c.at), tap.Connect().Publisher("audit")
				var errs []error
				var publisher sync.WaitGroup
				publisher.Go(func() {
					for _, value := range []string{"1", "2", "3"} {
						_, err := audit.Publish(t.Context(), client.Record{Value: []byte(value)})
						errs = append(errs, err)
					}
				})
				trap.Wait()
				time.Sleep(time.Second)
				if got := audited(t, n); !slices.Equal(got, c.held) {
					t.Errorf("while it is held: stored %q, want %q", got, c.held)
				}
				if c.unknown {
					trap.Unknown()
				} else {
					trap.Continue()
				}
				publisher.Wait()
				if unknown := errs[1] != nil && code.From(errs[1]).Class == client.Unknown; unknown != c.unknown || errs[0] != nil || errs[2] != nil {
					t.Errorf("got the errors %v", errs)
				}
				if got := audited(t, n); !slices.Equal(got, c.final) {
					t.Errorf("stored %q, want %q", got, c.final)
				}
			})
		})
	}
}

// A hole would break R18: the producer could never store the missing record.
func TestUnknownOutcomeLeavesNoHoleForANamedProducer(t *testing.T) {
	tapped(t, func(t *testing.T, n *margaytest.Node, tap *margaytest.Tap) {
		trap, audit := tap.Trap("before publish audit #2"), tap.Connect().Publisher("audit", client.ProducerName("import"))
		var publisher sync.WaitGroup
		publisher.Go(func() {
			for n := range uint64(3) {
				_, _ = audit.Publish(t.Context(), client.Record{Value: fmt.Append(nil, n+1)}, client.Sequence(n+1))
			}
		})
		trap.Unknown()
		publisher.Wait()
		if got := audited(t, n); !slices.Equal(got, []string{"1", "2", "3"}) {
			t.Errorf("stored %q", got)
		}
	})
}

// failures records the errors of a test's cleanups.
type failures struct {
	testing.TB
	messages []string
}

func (f *failures) Errorf(format string, args ...any) {
	f.messages = append(f.messages, fmt.Sprintf(format, args...))
}

func TestTrapThatIsNeverReachedFailsTheTest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &failures{TB: t}
		t.Cleanup(func() {
			if !t.Skipped() && !strings.Contains(strings.Join(f.messages, "\n"), `"after get flags" was never reached`) {
				t.Errorf("got the errors %q", f.messages)
			}
		})
		margaytest.Start(f).Tap().Trap("after get flags")
	})
}
