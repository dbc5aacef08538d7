// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"cmp"
	"iter"
	"math/rand/v2"
	"slices"
	"time"

	"margay.dev/internal/tap"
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
	// maxOccurrences bounds the occurrences of one operation that a sweep draws from.
	maxOccurrences = 10_000
)

// profile is what a trial has observed. That of the first trial plans the others.
type profile struct {
	operations []operation // the operations, in the order of their first occurrence
	counts     map[operation]int
	native     map[operation]bool // false if only Kafka clients have performed it
	// ttls holds the longest TTL of each log that a hold can outlast, and leaseTTL that of all caches.
	ttls     map[string]time.Duration
	leaseTTL time.Duration
	// early holds the programs that connected before the test began.
	early map[int]bool
	// readers holds the readers of the applications. Those that are false never commit the end of their log.
	readers map[tap.Reader]bool
	// parked is the number of failed messages whose retry was not due at the end.
	parked int
	// testTime is how long the test ran, and workTime how long after its start the last activity came.
	testTime, workTime time.Duration
}

func newProfile() *profile {
	return &profile{
		counts: map[operation]int{}, native: map[operation]bool{}, ttls: map[string]time.Duration{},
		early: map[int]bool{}, readers: map[tap.Reader]bool{},
	}
}

func (p *profile) add(program int, e tap.Event) {
	op := operation{program, e.Point}
	if p.counts[op] == 0 {
		p.operations = append(p.operations, op)
	}
	p.counts[op]++
	p.native[op] = p.native[op] || !e.Kafka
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

// faults returns each fault that applies to an operation, without an occurrence.
func (p *profile) faults(hasApps bool) (all []fault) {
	for _, r := range rules() {
		if !hasApps && (r.action == crash || r.action == pause) {
			continue
		}
		for _, op := range p.operations {
			if r.covers(op.Point) && (r.action != unknown || p.native[op]) {
				all = append(all, fault{action: r.action, operation: op})
			}
		}
	}
	return all
}

// firstPass returns a fault for each operation, usually at its second or only occurrence. The first often
// takes a path of its own, and finds no earlier state to damage.
func (p *profile) firstPass(hasApps bool) (pass []fault) {
	shards := map[fault]int{}
	for _, f := range p.faults(hasApps) {
		// A log may have many shards. A pause stops all of them, and a delay needs only another to overtake it.
		log := f
		log.Shard = tap.AnyShard
		shards[log]++
		if f.action == pause && shards[log] > 1 || shards[log] > firstPassShards {
			continue
		}
		f.occurrence = min(2, p.counts[f.operation])
		if f.action == delay && f.Kind == tap.Deliver {
			// The shard's later deliveries wait too, so other shards can overtake all of its records.
			f.occurrence = 1
		}
		pass = append(pass, f)
	}
	return pass
}

// laterPasses yields the faults that tried does not hold, in passes with one occurrence of each operation.
// The first and the last occurrence precede the others. Each pass adds a crash at a random time for each
// program, so with programs the sequence never ends.
func (p *profile) laterPasses(rng *rand.Rand, programs []int, tried map[fault]bool) iter.Seq[fault] {
	all := p.faults(len(programs) > 0)
	left := make([][]int, len(all))
	for i, f := range all {
		left[i] = drawOrder(rng, min(p.counts[f.operation], maxOccurrences))
	}
	return func(yield func(fault) bool) {
		for {
			var pass []fault
			for _, program := range programs {
				at := time.Duration(rng.Int64N(int64(p.workTime) + 1)).Round(time.Millisecond)
				pass = append(pass, fault{action: crash, operation: operation{program: program}, at: at})
			}
			for i, f := range all {
				for len(left[i]) > 0 {
					f.occurrence, left[i] = left[i][0], left[i][1:]
					if !tried[f] {
						pass = append(pass, f)
						break
					}
				}
			}
			if len(pass) == 0 {
				return
			}
			for _, f := range pass {
				if !yield(f) {
					return
				}
			}
		}
	}
}

// drawOrder returns the numbers from 1 to n: the first, the last, and the others at random.
func drawOrder(rng *rand.Rand, n int) []int {
	order := rng.Perm(n)
	for i := range order {
		order[i]++
	}
	rank := map[int]int{n: -1}
	rank[1] = -2
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(rank[a], rank[b]) })
	return order
}
