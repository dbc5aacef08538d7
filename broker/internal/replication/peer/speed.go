// SPDX-License-Identifier: Apache-2.0

package peer

import (
	"time"

	"margay.dev/broker/internal/replication/linkhealth"
)

// This file implements [linkhealth.Link].

const (
	// minBurst is the least delivery that proves a rate. A traffic shaper lets smaller ones pass at any speed.
	minBurst = 128 << 10
	// strainDelay is the wait in queues from which a link counts as strained.
	strainDelay = 100 * time.Millisecond
)

// speedTest measures a link's rate. While it runs, padding fills the part of the window that messages leave.
type speedTest struct {
	running   bool
	began     time.Duration
	delivered int64   // the window's count at that time
	best      float64 // highest rate of a large delivery
	held      bool    // the peer's replicas have delayed its reads
}

func (t *speedTest) note(d delivery, r receipt) {
	if !t.running {
		return
	}
	t.held = t.held || r.held
	if d.bytes >= minBurst {
		t.best = max(t.best, d.rate)
	}
	t.running = t.best < linkhealth.AmpleRate
}

func (o *outbox) Strained() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	waiting := len(o.order) > 0 || o.window.overdue(o.now()) > strainDelay
	return waiting && o.window.recentRate() < linkhealth.SlowRate
}

func (o *outbox) BeginTest() {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := o.now()
	o.test = speedTest{running: true, began: now, delivered: o.window.delivered}
	o.window.age(now)
	o.fill(now)
}

func (o *outbox) EndTest() linkhealth.Speed {
	o.mu.Lock()
	defer o.mu.Unlock()
	t, w := o.test, &o.window
	o.test = speedTest{}
	speed := linkhealth.Speed{Rate: t.best, Trip: w.trip}
	if t.running && t.held { // it has measured the peer's disk
		return linkhealth.Speed{}
	}
	if t.running && w.deliveredAt > t.began {
		speed.Rate = max(t.best, float64(w.delivered-t.delivered)/(o.now()-t.began).Seconds())
	}
	return speed
}
