// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"iter"
	"runtime/debug"
	"time"
)

// task stands for a broker goroutine that waits for the disk. It is a coroutine, so only one task
// runs at a time and the event queue decides which.
type task struct {
	work   func()
	resume func() (struct{}, bool)
	yield  func(struct{}) bool
	stop   func()
}

// tasks holds the coroutines of a run. Idle ones are reused, because growing a new stack is slow.
type tasks struct {
	current   *task
	idle, all []*task
}

// unwind is the panic that ends a task that is still suspended when the run ends.
type unwind struct{}

// spawn runs work until it returns or sleeps.
func (w *world) spawn(work func()) {
	if len(w.tasks.idle) == 0 {
		w.addTask()
	}
	last := len(w.tasks.idle) - 1
	t := w.tasks.idle[last]
	w.tasks.idle, t.work = w.tasks.idle[:last], work
	w.tasks.switchTo(t)
}

func (w *world) addTask() {
	t := &task{}
	t.resume, t.stop = iter.Pull(func(yield func(struct{}) bool) {
		defer w.reportPanic()
		t.yield = yield
		for more := true; more; more = yield(struct{}{}) {
			t.work()
			w.tasks.idle = append(w.tasks.idle, t)
		}
	})
	w.tasks.idle, w.tasks.all = append(w.tasks.idle, t), append(w.tasks.all, t)
}

func (ts *tasks) switchTo(t *task) {
	outer := ts.current
	ts.current = t
	t.resume()
	ts.current = outer
}

// reportPanic turns a panic of the code under test into a violation. It must be deferred.
func (w *world) reportPanic() {
	if p := recover(); p != nil && p != (unwind{}) {
		w.fail("panic: %v\n%s", p, debug.Stack())
	}
}

// sleep suspends the current task for at least d. If the process dies, the task never resumes. If
// the task holds a lock that others may take, exclusive must be set: a task that blocked on that
// lock would block the whole simulation.
func (p *process) sleep(d time.Duration, exclusive bool) {
	t := p.w.tasks.current
	if exclusive {
		p.locked = true
		p.after(d, "disk", func() {
			p.locked = false
			p.w.tasks.switchTo(t)
			p.unblock()
		})
	} else {
		p.when(d, "disk", func() bool { return true }, func() { p.w.tasks.switchTo(t) })
	}
	if !t.yield(struct{}{}) {
		panic(unwind{})
	}
}

// after schedules work of the process. It waits while the process is frozen, and is dropped if the
// process dies.
func (p *process) after(d time.Duration, kind string, run func()) {
	p.w.queue.push(event{at: p.w.now + max(d, 0), tie: p.w.rng.Uint64(), kind: kind, run: run, proc: p})
}

// when is like after, but also waits until ready reports true and no task sleeps exclusively. Both
// are checked again after each call of unblock.
func (p *process) when(d time.Duration, kind string, ready func() bool, run func()) {
	p.after(d, kind, func() {
		if !p.locked && ready() {
			run()
			return
		}
		p.blocked = append(p.blocked, func() { p.when(0, kind, ready, run) })
	})
}

func (p *process) unblock() {
	for _, retry := range p.blocked {
		retry()
	}
	p.blocked = p.blocked[:0]
}
