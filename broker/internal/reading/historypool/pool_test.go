// SPDX-License-Identifier: Apache-2.0

package historypool

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// rig is a pool in a bubble, where time passes only if the test sleeps. A rest lasts until poll is called.
type rig struct {
	*Pool
	t     *testing.T
	polls chan struct{}
	stop  context.CancelFunc
	woken []string // names of the jobs, in order; guarded by Pool.mu
}

func inBubble(t *testing.T, permits int, test func(r *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		r := &rig{Pool: New(permits), t: t, polls: make(chan struct{}), stop: stop}
		go r.run(ctx, func() {
			select {
			case <-r.polls:
			case <-ctx.Done():
			}
		})
		test(r)
	})
}

// poll ends the current rest, if there is one.
func (r *rig) poll() {
	synctest.Wait()
	select {
	case r.polls <- struct{}{}:
	default:
	}
	synctest.Wait()
}

// job returns a job whose tenant is the first letter of its name.
func (r *rig) job(name string, class Class) *Job {
	return r.Polling(name[:1], class, func() { r.woken = append(r.woken, name) })
}

func (r *rig) try(j *Job, want bool, what string) {
	r.t.Helper()
	if got := j.Try(); got != want {
		r.t.Fatalf("Try returned %v: %s", got, what)
	}
}

func (r *rig) wantWoken(want string) {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if got := strings.Join(r.woken, " "); got != want {
		r.t.Fatalf("woken: %q, want %q", got, want)
	}
}

func TestJobsUseEveryPermitAndNoMore(t *testing.T) {
	inBubble(t, 3, func(r *rig) {
		first, fourth := r.job("a1", Reading), r.job("a4", Reading)
		for _, j := range []*Job{first, r.job("a2", Reading), r.job("a3", Reading)} {
			r.try(j, true, "one tenant may take all permits")
		}
		r.try(fourth, false, "all permits are taken")
		first.Release()
		r.wantWoken("a4")
		r.try(first, false, "the freed permit belongs to the job that waited")
		r.try(fourth, true, "it was woken")
	})
}

func TestPermitRestsUntilTheNetworkIsPolled(t *testing.T) {
	inBubble(t, 1, func(r *rig) {
		j := r.job("a", Reading)
		r.try(j, true, "the permit is free")
		time.Sleep(slice - 1)
		r.try(j, true, "its slice has not ended")
		time.Sleep(time.Nanosecond)
		r.try(j, false, "its slice has ended")
		r.wantWoken("")
		r.poll()
		r.wantWoken("a")
		r.try(j, true, "the permit has rested")
	})
}

func TestShortJobsShareOneSlice(t *testing.T) {
	inBubble(t, 1, func(r *rig) {
		for range 4 {
			j := r.job("a", Reading)
			r.try(j, true, "the permit has time left")
			time.Sleep(slice / 4)
			j.End()
		}
		r.try(r.job("a", Reading), false, "the permit must rest")
	})
}

func TestTenantsAndTheirClassesAlternate(t *testing.T) {
	inBubble(t, 1, func(r *rig) {
		holder, jobs := r.job("x", Reading), map[string]*Job{}
		r.try(holder, true, "the permit is free")
		for name := range strings.FieldsSeq("a1 a2 a3 a4 aUpkeep b1 b2 c1") {
			class := Reading
			if strings.HasSuffix(name, "Upkeep") {
				class = Upkeep
			}
			jobs[name] = r.job(name, class)
			r.try(jobs[name], false, "the permit is taken")
		}
		jobs["a2"].End()
		for holder.End(); r.Waiting() > 0; {
			jobs[r.woken[len(r.woken)-1]].End()
		}
		r.wantWoken("a1 b1 c1 aUpkeep b2 a3 a4")
	})
}

func TestShortReadNeedsNoPermit(t *testing.T) {
	inBubble(t, 1, func(r *rig) {
		r.try(r.job("a", Reading), true, "the permit is free")
		j := r.job("b", Reading).Exempt()
		j.Count(ExemptBytes - 1)
		r.try(j, true, "it is exempt")
		j.Count(1)
		r.try(j, false, "it has turned out to be long")
	})
}

func TestSuspendedJobHoldsNoPermitAndLosesNoTurn(t *testing.T) {
	inBubble(t, 1, func(r *rig) {
		holder, slow, next := r.job("a", Reading), r.job("b", Reading), r.job("c", Reading)
		r.try(holder, true, "the permit is free")
		r.try(slow, false, "the permit is taken")
		r.try(next, false, "the permit is taken")
		slow.Suspend()
		holder.Suspend()
		r.try(next, false, "the permit pays for the slow job's slice")
		r.poll()
		r.try(next, true, "neither suspended job holds the permit")
		slow.Release()
		r.try(slow, true, "its turn came while it was suspended")
		slow.Release()
		r.try(slow, false, "it has used that turn")
	})
}

func TestBlockedJobsLoseTheirPermitsUpToABound(t *testing.T) {
	inBubble(t, 1, func(r *rig) {
		var jobs []*Job
		for i := range overduePerPermit + 2 {
			jobs = append(jobs, r.job(fmt.Sprint("a", i), Reading))
			r.try(jobs[i], i == 0, "there is one permit")
		}
		pass := func() {
			for range 4 * len(jobs) {
				time.Sleep(patience + 1)
				r.poll()
			}
		}
		pass()
		r.wantWoken("a1 a2 a3 a4")
		jobs[0].End()
		pass()
		r.wantWoken("a1 a2 a3 a4 a5")
	})
}

func TestWaitEndsWithItsOwnerOrThePool(t *testing.T) {
	inBubble(t, 1, func(r *rig) {
		r.try(r.job("a", Reading), true, "the permit is free")
		quit := make(chan struct{})
		go r.Blocking("b", Upkeep, quit).Wait()
		go r.Blocking("c", Upkeep, nil).Wait()
		for i, end := range []func(){func() {}, func() { close(quit) }, r.stop} {
			end()
			synctest.Wait()
			if got := r.Waiting(); got != 2-i {
				r.t.Fatalf("%d jobs wait, want %d", got, 2-i)
			}
		}
		r.try(r.job("d", Reading), true, "a stopped pool limits nothing")
	})
}

// The jobs would never end if the pool lost a permit or a wake-up.
func TestConcurrentJobsLeaveThePoolEmpty(t *testing.T) {
	p := New(2)
	ctx, stop := context.WithCancel(t.Context())
	var running, jobs sync.WaitGroup
	running.Go(func() { p.Run(ctx) })
	defer running.Wait()
	defer stop()
	for i := range 12 {
		jobs.Go(func() {
			j := p.Blocking(fmt.Sprint(i%3), Class(i%2), nil)
			defer j.End()
			acts := []func(){j.Wait, j.Wait, j.End, j.Release, j.Suspend, func() { j.Try() }, func() { time.Sleep(slice / 4) }}
			for range 100 {
				acts[rand.N(len(acts))]()
			}
		})
	}
	jobs.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.permits[0].job != nil || p.permits[1].job != nil || p.overdue != 0 || p.waiting.jobs != 0 || len(p.waiting.tenants) != 0 {
		t.Errorf("permits %+v, %d overdue, waitlist %+v", p.permits, p.overdue, p.waiting)
	}
}
