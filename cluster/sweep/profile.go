// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"cmp"
	"iter"
	"maps"
	"math/rand/v2"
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
	// earlyReaders holds those of them that also began to read by then.
	earlyReaders map[int]bool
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
		early: map[int]bool{}, earlyReaders: map[int]bool{}, connected: map[int]bool{},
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

// faults returns each selected fault that applies to an operation, without an occurrence.
func (p *profile) faults(selected selection) (all []fault) {
	for _, r := range rules() {
		for _, op := range p.operations {
			f := fault{action: r.action, operation: op}
			if r.covers(op.Point) && p.suited[f] && selected.includes(f) {
				all = append(all, f)
			}
		}
	}
	return all
}

// firstPass returns a fault for each operation, usually at its second or only occurrence. The first often
// takes a path of its own, and finds no earlier state to damage.
func (p *profile) firstPass(selected selection) (pass []fault) {
	shards := map[fault]int{}
	for _, f := range p.faults(selected) {
		// A log may have many shards. A pause stops all of them, and a delay needs only another to overtake it.
		log := f
		log.Shard = tap.AnyShard
		shards[log]++
		if f.action == pause && shards[log] > 1 || shards[log] > firstPassShards {
			continue
		}
		f.occurrence = p.work.prefer(f.operation, min(2, p.counts[f.operation]))
		if f.action == delay && f.Kind == tap.Deliver {
			// The shard's later deliveries wait too, so other shards can overtake all of its records.
			f.occurrence = 1
		}
		pass = append(pass, f)
	}
	return pass
}

// laterPasses yields the faults that tried does not hold, in passes with one occurrence of each operation.
// Those during work come first, and otherwise the first and the last precede the others. If the selection permits,
// each pass adds a crash at a random time for each program, and the sequence never ends.
func (p *profile) laterPasses(rng *rand.Rand, selected selection, programs []int, tried map[fault]bool) iter.Seq[fault] {
	all := p.faults(selected)
	if !selected.includes(fault{action: crash}) {
		programs = nil
	}
	left := make([][]int, len(all))
	for i, f := range all {
		left[i] = drawOrder(rng, min(p.counts[f.operation], maxOccurrences))
		p.work.sortFirst(f.operation, left[i])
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
