// SPDX-License-Identifier: Apache-2.0

package scheduler_test

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"margay.dev/broker/internal/shards/scheduler"
)

// rig is a scheduler in virtual time, whose tasks end with the test.
type rig struct {
	*scheduler.Scheduler
	tasks    []*scheduler.Task
	cycles   atomic.Int64
	stopping atomic.Bool
	release  chan struct{} // closed before the tasks end
}

func withRig(t *testing.T, workers int, f func(*testing.T, *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := &rig{release: make(chan struct{})}
		r.Scheduler = scheduler.New(workers, func() { r.cycles.Add(1) })
		f(t, r)
		r.stopping.Store(true)
		close(r.release)
		for _, task := range r.tasks {
			task.Wake()
			<-task.Done()
		}
		r.Close()
	})
}

func (r *rig) add(step func(self *scheduler.Task) (pause time.Duration)) *scheduler.Task {
	var task *scheduler.Task
	task = r.Add(func() (time.Duration, bool) {
		if r.stopping.Load() {
			return 0, true
		}
		return step(task), false
	})
	r.tasks = append(r.tasks, task)
	return task
}

func (r *rig) counting(steps *atomic.Int64) *scheduler.Task {
	return r.add(func(*scheduler.Task) time.Duration {
		steps.Add(1)
		return time.Hour
	})
}

func TestTasksThatAreWokenTogetherShareACycle(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		var steps atomic.Int64
		for range 100 {
			r.counting(&steps)
		}
		others := r.tasks
		r.add(func(*scheduler.Task) time.Duration {
			for _, task := range others {
				task.Wake()
				task.Wake()
			}
			return time.Hour
		}).Wake()
		synctest.Wait()
		if steps.Load() != 100 || r.cycles.Load() != 1 {
			t.Errorf("%d steps in %d cycles, want 100 in 1", steps.Load(), r.cycles.Load())
		}
	})
}

func TestBusyTaskDoesNotKeepACycleOpen(t *testing.T) {
	withRig(t, 2, func(t *testing.T, r *rig) {
		steps := 0
		r.add(func(*scheduler.Task) time.Duration {
			if steps++; steps < 10 {
				return 0
			}
			return time.Hour
		}).Wake()
		synctest.Wait()
		if steps != 10 || r.cycles.Load() != 10 {
			t.Errorf("%d steps in %d cycles, want 10 in 10", steps, r.cycles.Load())
		}
	})
}

func TestBlockedStepsHoldUpNoOther(t *testing.T) {
	for announced, limit := range map[bool]time.Duration{true: 0, false: 2 * scheduler.Patience} {
		withRig(t, 2, func(t *testing.T, r *rig) {
			for range 2 {
				r.add(func(self *scheduler.Task) time.Duration {
					if announced {
						self.Detach()
					}
					<-r.release
					return time.Hour
				}).Wake()
			}
			synctest.Wait()
			var steps atomic.Int64
			r.counting(&steps).Wake()
			time.Sleep(limit)
			synctest.Wait()
			if steps.Load() != 1 || r.cycles.Load() == 0 {
				t.Errorf("announced %t: %d steps and %d cycles after %v", announced, steps.Load(), r.cycles.Load(), limit)
			}
		})
	}
}

// A failing disk blocks every task that touches it, and all at the same time.
func TestManyBlockedStepsDelayAnotherOnlyBriefly(t *testing.T) {
	withRig(t, 2, func(t *testing.T, r *rig) {
		for range 1000 {
			r.add(func(*scheduler.Task) time.Duration {
				<-r.release
				return time.Hour
			}).Wake()
		}
		var steps atomic.Int64
		r.counting(&steps).Wake()
		time.Sleep(20 * scheduler.Patience)
		synctest.Wait()
		if steps.Load() != 1 {
			t.Error("the last task has not been stepped")
		}
	})
}

func TestDetachedStepCanWaitForTheEndOfACycle(t *testing.T) {
	withRig(t, 2, func(t *testing.T, r *rig) {
		r.add(func(self *scheduler.Task) time.Duration {
			self.Detach()
			time.Sleep(time.Second)
			before := r.cycles.Load()
			r.EnsureCycle()
			time.Sleep(time.Second)
			if r.cycles.Load() == before {
				t.Error("no cycle has ended")
			}
			return time.Hour
		}).Wake()
		time.Sleep(time.Minute)
	})
}

func TestTaskIsSteppedWithinItsPause(t *testing.T) {
	withRig(t, 2, func(t *testing.T, r *rig) {
		var pause, steps atomic.Int64
		task := r.add(func(*scheduler.Task) time.Duration {
			steps.Add(1)
			return time.Duration(pause.Swap(int64(time.Hour)))
		})
		for _, d := range []time.Duration{time.Minute, time.Second, time.Minute} {
			pause.Store(int64(d))
			task.Wake()
			synctest.Wait()
			before := steps.Load()
			time.Sleep(d)
			synctest.Wait()
			if steps.Load() == before {
				t.Errorf("no step within %v", d)
			}
		}
	})
}

func TestNoWakeUpIsLostAndStepsNeverOverlap(t *testing.T) {
	withRig(t, 4, func(t *testing.T, r *rig) {
		var wakers sync.WaitGroup
		var sent, seen [8]atomic.Int64
		for i := range sent {
			var inside atomic.Bool
			task := r.add(func(self *scheduler.Task) time.Duration {
				if inside.Swap(true) {
					t.Error("two steps of a task overlap")
				}
				seen[i].Store(sent[i].Load())
				if seen[i].Load()%3 == 0 {
					self.Detach()
				}
				inside.Store(false)
				return time.Hour
			})
			wakers.Go(func() {
				for range 2000 {
					sent[i].Add(1)
					task.Wake()
				}
			})
		}
		wakers.Wait()
		synctest.Wait()
		for i := range seen {
			if n := seen[i].Load(); n != 2000 {
				t.Errorf("task %d saw %d of 2000 wake-ups", i, n)
			}
		}
	})
}

// The end of each cycle wakes some tasks in Finish. Each must be stepped, without help from a timer.
func TestTasksThatAreWokenInFinishAreStepped(t *testing.T) {
	for woken := 1; woken <= 3; woken++ {
		synctest.Test(t, func(t *testing.T) {
			const stepsEach = 50
			var s *scheduler.Scheduler
			var tasks []*scheduler.Task
			s = scheduler.New(2, func() {
				s.Finish(func() {
					for _, task := range tasks {
						task.Wake()
					}
				})
			})
			for range woken {
				steps := 0
				tasks = append(tasks, s.Add(func() (time.Duration, bool) {
					steps++
					return time.Hour, steps == stepsEach
				}))
			}
			began := time.Now()
			tasks[0].Wake()
			for _, task := range tasks {
				<-task.Done()
			}
			if took := time.Since(began); took > 0 {
				t.Errorf("%d tasks took %v", woken, took)
			}
			s.Close()
		})
	}
}

func TestEndedTaskReleasesWhatItsStepRefersTo(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		state := new([64]byte)
		freed := weak.Make(state)
		task := r.Add(func() (time.Duration, bool) {
			state[0]++
			return 0, true
		})
		task.Wake()
		synctest.Wait()
		runtime.GC()
		if freed.Value() != nil {
			t.Error("the ended task keeps its step's state")
		}
		task.Wake() // a late timer does this
	})
}
