// SPDX-License-Identifier: Apache-2.0

package quota

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const orders = "acme/prod/orders"

func never() bool { return false }

func setOf(name string, q control.Quota) *Set {
	s := NewSet(nil)
	s.Update(map[string]control.Quota{name: q})
	return s
}

// exchange does what one round of heartbeats does.
func exchange(brokers []*Set) {
	for _, s := range brokers {
		var others []brokerapi.Usage
		for _, other := range brokers {
			if other != s {
				others = append(others, other.Usage()...)
			}
		}
		s.Share(others)
	}
}

func TestRateIsDividedByDemand(t *testing.T) {
	for _, x := range []struct{ offered, want [3]int }{ // records per second
		{[3]int{9000, 0, 0}, [3]int{3000, 0, 0}},
		{[3]int{9000, 9000, 9000}, [3]int{1000, 1000, 1000}},
		{[3]int{9000, 400, 2000}, [3]int{1300, 400, 1300}},
		{[3]int{2000, 500, 200}, [3]int{2000, 500, 200}},
		{[3]int{200_000, 200_000, 0}, [3]int{1500, 1500, 0}}, // each batch exceeds the bucket
	} {
		synctest.Test(t, func(t *testing.T) {
			const seconds, perSecond = 100, 100
			q := control.Quota{RecordsIn: 3000}
			brokers := []*Set{setOf("acme", q), setOf("acme", q), setOf("acme", q)}
			var got [3]int
			for tick := range seconds * perSecond {
				time.Sleep(time.Second / perSecond)
				for i, s := range brokers {
					if _, err := s.Account(orders).Publish(x.offered[i]/perSecond, 0, never); err == nil {
						got[i] += x.offered[i] / perSecond
					}
					if tick%(perSecond/2) == i {
						s.sample(nil, sampleInterval)
						exchange(brokers)
					}
				}
			}
			for i, want := range x.want {
				if math.Abs(float64(got[i]/seconds-want)) > 0.05*float64(want) {
					t.Errorf("offered %v: broker %d admitted %d a second, want %d", x.offered, i, got[i]/seconds, want)
				}
			}
		})
	}
}

func TestRetryAfterRepaysTheDebt(t *testing.T) {
	for _, name := range []string{"acme", orders} {
		synctest.Test(t, func(t *testing.T) {
			s := setOf(name, control.Quota{BytesIn: 1000})
			a := s.Account(orders)
			if _, err := a.Publish(1, 2500, never); err != nil {
				t.Fatal("a batch above the rate must pass once:", err)
			}
			s.Update(map[string]control.Quota{name: {BytesIn: 1000}, "other": {BytesIn: math.MaxInt64}})
			_, err := a.Publish(1, 1, never)
			if err == nil || err.Code != code.Overloaded || err.RetryAfter != 1500*time.Millisecond {
				t.Fatalf("in debt: %#v", err)
			}
			if _, err := s.Account("other/prod/orders").Publish(1, 1, never); err != nil {
				t.Error("another tenant:", err)
			}
			time.Sleep(err.RetryAfter)
			if delay, err := a.Publish(1, 1, never); delay != 0 || err != nil {
				t.Errorf("after the retry-after: %v, %v", delay, err)
			}
		})
	}
}

func TestInspectionUsesTheQuotaAndIsNoTraffic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := setOf(orders, control.Quota{RecordsOut: 10})
		s.Account(orders).Inspected(100, 1000)
		if s.Account(orders).AdmitRead() == nil {
			t.Error("the quota was not charged")
		}
		if traffic := s.Traffic(); len(traffic) > 0 {
			t.Errorf("the traffic is %v", traffic)
		}
	})
}

func TestStoredBytesAndConnectionsAreSummed(t *testing.T) {
	q := control.Quota{StoredBytes: 100, Connections: 1}
	a, b := setOf("acme", q), setOf("acme", q)
	if err := a.Connect("acme"); err != nil {
		t.Fatal(err)
	}
	a.sample(map[string]int64{"acme": 60}, time.Second)
	b.sample(map[string]int64{"acme": 40}, time.Second)
	b.Share(a.Usage())
	if _, err := b.Account(orders).Publish(1, 1, never); err == nil || b.Connect("acme") == nil {
		t.Fatal("the other broker's usage was ignored")
	}
	a.Disconnect("acme")
	a.sample(nil, time.Second)
	b.Share(a.Usage())
	if _, err := b.Account(orders).Publish(1, 1, never); err != nil || b.Connect("acme") != nil {
		t.Fatal("the quota was not relieved")
	}
}
