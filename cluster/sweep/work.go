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
// the program's next other operation is not a delivery: the program then acts without new input. Work that
// comes from elsewhere, such as a database, shows in no operation. The best guess for that is the time of the test.
type workLog struct {
	testing   bool                 // the test has begun
	tested    bool                 // the test has ended
	working   map[operation][]int  // the occurrences during work, in ascending order
	inTest    map[operation][]int  // the occurrences during the test; after a short one, also the next few
	repeating map[operation]bool   // the periodic operations that have occurred twice with no work in between
	waiting   map[int][]occurrence // each program's periodic occurrences since its last other operation
	leases    map[string]bool      // the caches with periodic puts
}

// occurrence is one execution of an operation. They count from 1.
type occurrence struct {
	operation
	number int
}

func newWorkLog() workLog {
	return workLog{
		working: map[operation][]int{}, inTest: map[operation][]int{}, repeating: map[operation]bool{},
		waiting: map[int][]occurrence{}, leases: map[string]bool{},
	}
}

// mayBePeriodic reports whether an operation may repeat on a timer, also when the work is done. Those are polls,
// the renewals of leases, their deliveries to a watch, and automatic commits that move nothing.
func (w *workLog) mayBePeriodic(e tap.Event) bool {
	renewal := e.Kind == tap.Put && len(e.TTLs) > 0
	watchedRenewal := e.Kind == tap.Deliver && w.leases[e.Log]
	return e.Kind == tap.Get || renewal || watchedRenewal || e.Redundant
}

func (w *workLog) add(op operation, number int, e tap.Event) {
	if e.Redundant { // it has no effect, whenever it occurs
		return
	}
	recorded := w.testing && number <= maxOccurrences
	if recorded && (!w.tested || len(w.inTest[op]) < firstPassPoints) {
		w.inTest[op] = append(w.inTest[op], number)
	}
	switch {
	case w.mayBePeriodic(e):
		w.leases[e.Log] = w.leases[e.Log] || e.Kind == tap.Put
		if recorded {
			w.repeating[op] = w.repeating[op] || slices.Contains(w.waiting[op.program], occurrence{op, number - 1})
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

// choose returns the occurrences that the first pass hits. That is one, unless the operation repeats whatever
// the test does: on a timer, or since before the test. Several are then spread over its work, or else over the test.
func (w *workLog) choose(op operation, usual int) []int {
	chosen := []int{w.prefer(op, usual)}
	candidates := w.inTest[op]
	precedesTest := len(candidates) > 0 && candidates[0] > chosen[0]
	switch {
	case w.repeating[op] && len(w.working[op]) > 0:
		candidates = w.working[op]
	case !w.repeating[op] && !precedesTest:
		return chosen
	}
	for point := 1; point <= firstPassPoints; point++ {
		if number := candidates[point*len(candidates)/(firstPassPoints+1)]; !slices.Contains(chosen, number) {
			chosen = append(chosen, number)
		}
	}
	return chosen
}

// sortFirst moves the occurrences during work to the front, then those during the test, and otherwise keeps their order.
func (w *workLog) sortFirst(op operation, occurrences []int) {
	rank := func(number int) int {
		if w.isWorking(op, number) {
			return 0
		}
		if _, inTest := slices.BinarySearch(w.inTest[op], number); inTest {
			return 1
		}
		return 2
	}
	slices.SortStableFunc(occurrences, func(a, b int) int { return cmp.Compare(rank(a), rank(b)) })
}
