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
