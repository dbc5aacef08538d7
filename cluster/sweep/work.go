// SPDX-License-Identifier: Apache-2.0

package sweep

import (
	"cmp"
	"slices"

	"margay.dev/cluster/internal/tap"
)

// workLog finds the occurrences of each operation at which its program had work.
//
// An operation that is not periodic is work itself. A periodic one occurs during work if the test has begun, and
// the program's next other operation is not a delivery: the program then acts without new input.
type workLog struct {
	testing bool                 // the test has begun
	working map[operation][]int  // the occurrences during work, in ascending order
	waiting map[int][]occurrence // each program's periodic occurrences since its last other operation
	leases  map[string]bool      // the caches with periodic puts
}

// occurrence is one execution of an operation. They count from 1.
type occurrence struct {
	operation
	number int
}

func newWorkLog() workLog {
	return workLog{working: map[operation][]int{}, waiting: map[int][]occurrence{}, leases: map[string]bool{}}
}

// mayBePeriodic reports whether an operation may repeat on a timer, also when the work is done. Those are polls,
// the renewals of leases, their deliveries to a watch, and automatic commits that move nothing.
func (w *workLog) mayBePeriodic(e tap.Event) bool {
	renewal := e.Kind == tap.Put && len(e.TTLs) > 0
	watchedRenewal := e.Kind == tap.Deliver && w.leases[e.Log]
	return e.Kind == tap.Get || renewal || watchedRenewal || e.Redundant
}

func (w *workLog) add(op operation, number int, e tap.Event) {
	switch {
	case e.Redundant: // it has no effect, whenever it occurs
	case w.mayBePeriodic(e):
		w.leases[e.Log] = w.leases[e.Log] || e.Kind == tap.Put
		if w.testing && number <= maxOccurrences {
			w.waiting[op.program] = append(w.waiting[op.program], occurrence{op, number})
		}
	default:
		if e.Kind != tap.Deliver {
			for _, o := range w.waiting[op.program] {
				w.working[o.operation] = append(w.working[o.operation], o.number)
			}
		}
		delete(w.waiting, op.program)
		if number <= maxOccurrences {
			w.working[op] = append(w.working[op], number)
		}
	}
}

func (w *workLog) isWorking(op operation, number int) bool {
	_, found := slices.BinarySearch(w.working[op], number)
	return found
}

// prefer returns the usual occurrence, unless it is idle and others are not. It then returns the middle of the first
// series of those, because a timer's count differs a little in each trial.
func (w *workLog) prefer(op operation, usual int) int {
	working := w.working[op]
	if len(working) == 0 || w.isWorking(op, usual) {
		return usual
	}
	length := 1
	for length < len(working) && working[length] == working[0]+length {
		length++
	}
	return working[length/2]
}

// sortFirst moves the occurrences during work to the front, and otherwise keeps their order.
func (w *workLog) sortFirst(op operation, occurrences []int) {
	rank := func(number int) int {
		if w.isWorking(op, number) {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(occurrences, func(a, b int) int { return cmp.Compare(rank(a), rank(b)) })
}
