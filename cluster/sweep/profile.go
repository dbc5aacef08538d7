// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"maps"
	"slices"
	"time"

	"margay.dev/cluster/internal/tap"
	"margay.dev/cluster/sweep/kafkatap"
)

const (
	minHold = 2 * time.Second
	maxHold = 30 * time.Second
	// minKafkaPause outlasts the interval of the heartbeats by which other members learn of a rebalance.
	minKafkaPause = 5 * time.Second
	// ttlMargin is how long a hold outlasts a TTL.
	ttlMargin = time.Second
	// firstPassShards is the number of a log's shards whose deliveries the first pass delays.
	firstPassShards = 2
	// firstPassPoints is the number of occurrences during the test at which the first pass hits a repeating operation.
	firstPassPoints = 3
	// crashStep is the least distance between two crashes at a time.
	crashStep = 10 * time.Millisecond
	// maxOccurrences bounds the occurrences of one operation that a sweep draws from.
	maxOccurrences = 10_000
)

// profile is what a trial has observed. That of the first trial plans the others.
type profile struct {
	operations []operation // the operations, in the order of their first occurrence
	counts     map[operation]int
	suited     map[fault]bool // the faults, without an occurrence, that the operations' protocols permit
	work       workLog
	// ttls holds the longest TTL of each log that a hold can outlast, and leaseTTL that of all caches.
	ttls     map[string]time.Duration
	leaseTTL time.Duration
	// early holds the programs that connected before the test began.
	early map[int]bool
	// earlyReaders counts each program's processes that also began to read by then.
	earlyReaders map[int]int
	// connected holds the programs that connected at any time.
	connected map[int]bool
	// beginnings is where the Kafka groups began to read.
	beginnings *kafkatap.Beginnings
	// readers holds the readers of the applications. Those that are false never commit the end of their log.
	readers map[tap.Reader]bool
	// abandoned holds the readers that still had a backlog when their applications had exited with success.
	abandoned map[tap.Reader]bool
	// startTime is how long the applications took to start.
	startTime time.Duration
	// parked is the number of failed messages whose retry was not due at the end.
	parked int
	// testTime is how long the test ran, and workTime how long after its start the last activity came.
	testTime, workTime time.Duration
}

func newProfile() *profile {
	return &profile{
		counts: map[operation]int{}, suited: map[fault]bool{}, ttls: map[string]time.Duration{},
		early: map[int]bool{}, earlyReaders: map[int]int{}, connected: map[int]bool{},
		readers: map[tap.Reader]bool{}, abandoned: map[tap.Reader]bool{},
		work: newWorkLog(), beginnings: kafkatap.NewBeginnings(),
	}
}

func (p *profile) add(program int, e tap.Event) {
	op := operation{program, e.Point}
	if p.counts[op] == 0 {
		p.operations = append(p.operations, op)
	}
	p.counts[op]++
	p.work.add(op, p.counts[op], e)
	for _, r := range rules() {
		if r.covers(e.Point) && r.action.suits(e) {
			p.suited[fault{action: r.action, operation: op}] = true
		}
	}
	p.addTTLs(e)
}

func (p *profile) addTTLs(e tap.Event) {
	for _, ttl := range e.TTLs {
		if ttl > maxHold { // holding for less would only cost time
			continue
		}
		p.ttls[e.Log] = max(p.ttls[e.Log], ttl)
		if e.Kind == tap.Put {
			p.leaseTTL = max(p.leaseTTL, ttl)
		}
	}
}

// hold returns how long a pause or a delay lasts by default. It outlasts any lease, and the deadlines of
// the operation's own log.
func (p *profile) hold(f fault, kafka bool) time.Duration {
	least := minHold
	if kafka && f.action == pause {
		least = minKafkaPause
	}
	return max(least, max(p.leaseTTL, p.ttls[f.Log])+ttlMargin)
}

// watchesLag reports whether the lag of any reader shows the applications' unfinished work.
func (p *profile) watchesLag() bool {
	return slices.Contains(slices.Collect(maps.Values(p.readers)), true)
}

// startLimit returns how long an application may take to start, if it connected before the first trial's test.
func (p *profile) startLimit() time.Duration { return connectLimit + 2*p.startTime }
