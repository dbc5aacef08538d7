// SPDX-License-Identifier: Apache-2.0

package historypool

import "slices"

// waitlist orders the jobs that wait for a permit. Tenants are served round-robin, so that one with many
// jobs gets no more than one with few. A tenant's classes alternate, so that its replays do not hold up
// its compaction. Within a class, the job that has waited longest is first. The zero value is empty.
type waitlist struct {
	jobs    int
	order   []*tenantJobs // the tenants that have jobs; the first is served next
	tenants map[string]*tenantJobs
}

type tenantJobs struct {
	byClass [classes][]*Job
	turn    Class // served next, if it has a job
}

func (t *tenantJobs) empty() bool { return len(t.byClass[Reading])+len(t.byClass[Upkeep]) == 0 }

func (w *waitlist) add(j *Job) {
	t := w.tenants[j.tenant]
	if t == nil {
		if w.tenants == nil {
			w.tenants = map[string]*tenantJobs{}
		}
		t = &tenantJobs{turn: j.class}
		w.tenants[j.tenant] = t
		w.order = append(w.order, t)
	}
	t.byClass[j.class] = append(t.byClass[j.class], j)
	w.jobs++
}

// next removes and returns the job to serve, or nil if there is none.
func (w *waitlist) next() *Job {
	if w.jobs == 0 {
		return nil
	}
	t := w.order[0]
	w.order = append(w.order[1:], t)
	class := t.turn
	if len(t.byClass[class]) == 0 {
		class = (class + 1) % classes
	}
	t.turn = (class + 1) % classes
	j := t.byClass[class][0]
	w.remove(j)
	return j
}

// remove removes a job that is in the list.
func (w *waitlist) remove(j *Job) {
	t := w.tenants[j.tenant]
	t.byClass[j.class] = without(t.byClass[j.class], j)
	w.jobs--
	if t.empty() {
		delete(w.tenants, j.tenant)
		w.order = without(w.order, t)
	}
}

func without[T comparable](list []T, x T) []T {
	i := slices.Index(list, x)
	return slices.Delete(list, i, i+1)
}
