// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"cmp"
	"iter"
	"math/rand/v2"
	"slices"
	"time"

	"margay.dev/cluster/internal/tap"
)

// This file chooses the faults to try, and their order, from the operations that a [profile] has recorded.

// faults returns each selected fault that applies to an operation, without an occurrence.
func (p *profile) faults(selected selection) (all []fault) {
	for _, r := range rules() {
		for _, op := range p.operations {
			f := fault{action: r.action, operation: op}
			if r.action == compact && p.work.repeating[op] { // no application reads a lease's history
				continue
			}
			if r.covers(op.Point) && p.suited[f] && selected.includes(f) {
				all = append(all, f)
			}
		}
	}
	return all
}

// firstPass returns a fault for each operation, usually at its second or only occurrence. The first often
// takes a path of its own, and finds no earlier state to damage. Further occurrences of the repeating operations follow.
func (p *profile) firstPass(selected selection) (pass []fault) {
	var further []fault
	shards := map[fault]int{}
	for _, f := range p.faults(selected) {
		// A log may have many shards. A pause stops all of them, and a delay needs only another to overtake it.
		log := f
		log.Shard = tap.AnyShard
		shards[log]++
		if (f.action == pause && shards[log] > 1) || shards[log] > firstPassShards {
			continue
		}
		occurrences := p.work.choose(f.operation, min(2, p.counts[f.operation]))
		if f.action == delay && f.Kind == tap.Deliver {
			// The shard's later deliveries wait too, so other shards can overtake all of its records.
			occurrences[0] = 1
		}
		f.occurrence = occurrences[0]
		pass = append(pass, f)
		for _, f.occurrence = range occurrences[1:] {
			if f.occurrence != occurrences[0] {
				further = append(further, f)
			}
		}
	}
	return append(pass, further...)
}

// laterPasses yields the faults that tried does not hold, in passes with one occurrence of each operation.
// Those during work come first, and otherwise the first and the last precede the others. If the selection permits,
// each pass adds a crash at a random time for each program. No fault is yielded twice.
func (p *profile) laterPasses(rng *rand.Rand, selected selection, programs []int, tried map[fault]bool) iter.Seq[fault] {
	var queues [][]fault // each gives a pass one fault
	if selected.includes(fault{action: crash}) {
		for _, program := range programs {
			queues = append(queues, p.timedCrashes(rng, program))
		}
	}
	for _, f := range p.faults(selected) {
		occurrences := drawOrder(rng, min(p.counts[f.operation], maxOccurrences))
		p.work.sortFirst(f.operation, occurrences)
		var queue []fault
		for _, f.occurrence = range occurrences {
			if !tried[f] {
				queue = append(queue, f)
			}
		}
		queues = append(queues, queue)
	}
	return func(yield func(fault) bool) {
		for round := 0; ; round++ {
			var pass []fault
			for _, queue := range queues {
				if round < len(queue) {
					pass = append(pass, queue[round])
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

// timedCrashes returns a program's crashes at distinct times, in random order. They span the whole test,
// because work that comes from elsewhere shows in no operation.
func (p *profile) timedCrashes(rng *rand.Rand, program int) (crashes []fault) {
	steps := rng.Perm(int(max(p.workTime, p.testTime)/crashStep) + 1)
	for _, step := range steps[:min(len(steps), maxOccurrences)] {
		crashes = append(crashes, fault{action: crash, program: program, at: time.Duration(step) * crashStep})
	}
	return crashes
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
