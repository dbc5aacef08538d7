// SPDX-License-Identifier: Apache-2.0

package quota

import (
	"math"
	"strings"
	"time"

	"margay.dev/wire/code"
)

// Unlimited is the largest result of [Account.Deliverable].
const Unlimited = math.MaxInt32

// AssumedRecord is the size, in bytes, to assume for records that have not been read yet.
const AssumedRecord = 64

// maxDeliveryPause is the longest that a paused delivery goes without checking its quota again.
const maxDeliveryPause = 250 * time.Millisecond

// Account charges traffic to the quotas of a log and of its tenant. The zero value has no limits.
// Its methods are safe for concurrent use, and allocate only for an error.
type Account struct {
	set         *Set
	tenant, log string
	traffic     *logTraffic
}

// Account returns the account of the log with the given full name.
func (s *Set) Account(log string) Account {
	tenant, _, _ := strings.Cut(log, "/")
	return Account{s, tenant, log, s.trafficOf(log)}
}

// with calls f with the account's scopes locked, the tenant's first. If there are none, it does
// nothing.
func (a Account) with(f func(held locked)) {
	if a.set == nil {
		return
	}
	var held locked
	all := *a.set.scopes.Load()
	for _, sc := range [...]*scope{all[a.tenant], all[a.log]} {
		if sc != nil {
			sc.mu.Lock()
			held.scopes[held.n] = sc
			held.n++
		}
	}
	if held.n > 0 {
		held.now = time.Now()
		f(held)
	}
	for _, sc := range held.all() {
		sc.mu.Unlock()
	}
}

// locked is an account's scopes while their locks are held.
type locked struct {
	scopes [2]*scope
	n      int
	now    time.Time
}

func (l *locked) all() []*scope { return l.scopes[:l.n] }

// slowest returns the longest delay among the given rates, and where it applies.
func (l *locked) slowest(among ...kind) (delay time.Duration, in *scope, of kind) {
	for _, sc := range l.all() {
		for _, k := range among {
			if d := sc.buckets[k].delay(l.now); d > delay {
				delay, in, of = d, sc, k
			}
		}
	}
	return delay, in, of
}

// Publish charges a batch and returns how long the caller must hold it back. After an error nothing
// is charged. The limit of stored bytes does not apply if freesSpace returns true.
func (a Account) Publish(records, bytes int, freesSpace func() bool) (delay time.Duration, err *code.Error) {
	a.with(func(l locked) {
		for _, sc := range l.all() {
			if sc.full() && !freesSpace() {
				err = a.refuse(sc, storedBytes, sampleInterval)
				return
			}
		}
		d, in, of := l.slowest(bytesIn, recordsIn)
		if d > maxPublishDelay {
			err = a.refuse(in, of, d)
			return
		}
		if delay = d; d > 0 {
			a.set.delays.Inc()
		}
		for _, sc := range l.all() {
			sc.buckets[bytesIn].charge(l.now, bytes)
			sc.buckets[recordsIn].charge(l.now, records)
			sc.admitted += int64(bytes)
		}
	})
	if err == nil {
		a.traffic.add(bytesIn, bytes)
		a.traffic.add(recordsIn, records)
	}
	return delay, err
}

// AdmitRead returns an error if an outbound rate is exhausted.
func (a Account) AdmitRead() (err *code.Error) {
	a.with(func(l locked) {
		if d, in, of := l.slowest(bytesOut, recordsOut); d > 0 {
			err = a.refuse(in, of, d)
		}
	})
	return err
}

// Deliverable returns how many records of the given size may be sent now. If that is none, it also
// returns when to ask again.
func (a Account) Deliverable(size int) (records int, pause time.Duration) {
	records = Unlimited
	a.with(func(l locked) {
		if d, _, _ := l.slowest(bytesOut, recordsOut); d > 0 {
			a.set.delays.Inc()
			records, pause = 0, min(d+time.Millisecond, maxDeliveryPause)
			return
		}
		for _, sc := range l.all() {
			fit := min(sc.buckets[recordsOut].tokens(l.now), sc.buckets[bytesOut].tokens(l.now)/float64(size))
			records = int(min(float64(records), max(fit, 1)))
		}
	})
	return records, pause
}

// Sent charges records that were delivered or read.
func (a Account) Sent(records, bytes int) {
	a.traffic.add(bytesOut, bytes)
	a.traffic.add(recordsOut, records)
	a.Inspected(records, bytes)
}

// Inspected is like [Account.Sent], for a response that only describes the log. The quotas bound its cost,
// but it is no traffic: watching an idle queue must not make it look busy.
func (a Account) Inspected(records, bytes int) {
	a.with(func(l locked) {
		for _, sc := range l.all() {
			sc.buckets[bytesOut].charge(l.now, bytes)
			sc.buckets[recordsOut].charge(l.now, records)
		}
	})
}
