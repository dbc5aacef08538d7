// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"slices"
	"strings"
)

// This file has the part of the [queueModel] that applies while workers compete. No result can be predicted then,
// so the model counts what the workers really start, and checks the guide's promises against that:
//
//  1. A handler starts a job at most max_attempts times.
//  2. A job that always fails, or crashes its worker, becomes a dead letter.
//  3. A job that would succeed does not become one because of its neighbours. It loses at most one attempt while no
//     handler has it or is about to take it, and none unless two would remain.
//
// Like the rest of the model, it must know nothing of how the product decides which attempts count.

// nature is what happens whenever a handler runs a job.
type nature string

const (
	succeeds  nature = "succeeds"
	failsOnce nature = "fails once" // its worker nacks it once, so it needs a second attempt
	fails     nature = "fails"      // its worker nacks it
	panics    nature = "panics"     // its worker's process closes the consumer, and ends
	crashes   nature = "crashes"    // its worker's process ends
)

// modelJob is a message of a group whose workers compete.
type modelJob struct {
	offset    int
	key       string
	nature    nature
	expires   interval // zero if it has no TTL; most is zero until its push has a result
	unordered bool     // it was delayed or redriven, so it arrives when due
	redrives  int
	acked     bool // an ack has reached a broker

	mayBeAbsent bool   // a request was sent that may take it from the group
	absent      string // why the group certainly lacks it, or empty

	deliveries []*modelDelivery
}

// The values of [modelJob.absent].
const (
	absentCancelled  = "is cancelled"
	absentTrimmed    = "is trimmed"
	absentUnselected = "its filter does not select"
)

// modelDelivery is what a worker did with one delivery of a job.
type modelDelivery struct {
	attempt  uint32
	redrives int // the job's redrives before the delivery

	prefetched bool // the worker was told to ask before it starts the job
	demanded   bool // it has asked with a handler free
	asked      bool // the worker has asked to start the job
	started    bool
	continued  bool // a handler that was running the job has taken over this claim
	failed     bool // its handler has nacked the job

	handedBack bool // the broker has received a release or a postponement
	// forgettable reports whether the leader has changed, or one of its writes has failed, since the delivery
	// and before the end of its claim was committed.
	forgettable func() bool
	// overslept is set if the worker froze or was cut off while it held the claim, and so may act after the claim's end.
	overslept bool

	lostWith workerLoss
}

// workerLoss is why a worker was lost while it held a claim.
type workerLoss uint8

const (
	notLost     workerLoss = iota
	lostToJob              // a job crashed it
	lostToFault            // it was killed, it froze, or its lane failed
)

func (j *modelJob) String() string {
	parts := []string{fmt.Sprintf("job %d with the key %q, which %s; its deliveries:", j.offset, j.key, j.nature)}
	for _, x := range j.deliveries {
		parts = append(parts, fmt.Sprintf("(attempt %d, prefetched %t, asked %t, demanded %t, started %t)",
			x.attempt, x.prefetched, x.asked, x.demanded, x.started))
	}
	return strings.Join(parts, " ")
}

// latest returns a job's latest delivery, or nil.
func (j *modelJob) latest() *modelDelivery {
	if len(j.deliveries) == 0 {
		return nil
	}
	return j.deliveries[len(j.deliveries)-1]
}

// onlyPrefetched reports whether there is a delivery, and its worker has neither asked nor been allowed to start the job.
func (x *modelDelivery) onlyPrefetched() bool { return x != nil && x.prefetched && !x.asked }

// failsNow reports whether a handler that finishes the job nacks it.
func (j *modelJob) failsNow() bool {
	hasFailed := slices.ContainsFunc(j.deliveries, func(x *modelDelivery) bool { return x.failed })
	return j.nature == fails || (j.nature == failsOnce && !hasFailed)
}

// mostFailures returns how many attempts a job can have used since its latest redrive.
func (g *modelGroup) mostFailures(j *modelJob) int {
	var run, ahead int
	for _, x := range j.deliveries {
		switch {
		case x.redrives != j.redrives || x.onlyPrefetched():
		case x.started || x.demanded:
			run++
		case x.attempt+2 <= g.maxAttempts:
			ahead = 1
		}
	}
	return run + ahead
}

// job returns the job at an offset, or nil.
func (g *modelGroup) job(offset int) *modelJob {
	if i := offset - g.floor; i >= 0 && i < len(g.jobs) {
		return g.jobs[i]
	}
	return nil
}

func (j *modelJob) mayHaveExpired(now int64) bool {
	return j.expires.least != 0 && j.expires.least <= now
}

// mayHaveEnded reports whether anything has happened that can end a job.
func (g *modelGroup) mayHaveEnded(j *modelJob, now int64) bool {
	hadLastAttempt := slices.ContainsFunc(j.deliveries, func(x *modelDelivery) bool { return x.attempt == g.maxAttempts })
	return j.acked || j.mayBeAbsent || j.mayHaveExpired(now) || hadLastAttempt
}

// deliver records a delivery, and returns an error if it breaks a guarantee.
func (g *modelGroup) deliver(j *modelJob, x *modelDelivery, now int64) error {
	most := g.mostFailures(j)
	x.redrives = j.redrives
	j.deliveries = append(j.deliveries, x)
	if int(x.attempt)-1 > most {
		return fmt.Errorf("Q2 promise 3: %s has counted %d attempts instead of at most %d for %s", g.name, x.attempt-1, most, j)
	}
	if j.absent != "" {
		return fmt.Errorf("Q12 %s delivers a job that %s: %s", g.name, j.absent, j)
	}
	if !g.byKey || j.key == "" || j.unordered {
		return nil
	}
	for _, earlier := range g.jobs[:j.offset-g.floor] {
		if earlier.key == j.key && !earlier.unordered && !g.mayHaveEnded(earlier, now) {
			return fmt.Errorf("Q4 %s delivers job %d before the end of %s", g.name, j.offset, earlier)
		}
	}
	return nil
}

// start records that a handler starts a job, and returns an error if that breaks promise 1 or a guarantee.
func (g *modelGroup) start(j *modelJob, x *modelDelivery, now int64) error {
	x.started = true
	// A worker cannot know that its claim has ended with its leader, or while it was frozen.
	if j.absent == absentCancelled && !x.overslept && !x.forgettable() {
		return fmt.Errorf("%s: a worker starts a job that %s: %s", g.name, j.absent, j)
	}
	if j.expires.most != 0 && j.expires.most < now {
		return fmt.Errorf("Q3 %s: a worker starts a job %d us after its TTL: %s", g.name, now-j.expires.most, j)
	}
	starts := 0
	for _, y := range j.deliveries {
		if y.redrives == x.redrives && y.started && !y.continued && !y.handedBack && !y.forgettable() {
			starts++
		}
	}
	if starts > int(g.maxAttempts) {
		return fmt.Errorf("Q2 promise 1: %s allows %d attempts, but workers have used %d starts for %s", g.name, g.maxAttempts, starts, j)
	}
	return nil
}

// checkDead returns an error if a dead letter breaks promise 3.
func (g *modelGroup) checkDead(j *modelJob) error {
	last := slices.DeleteFunc(slices.Clone(j.deliveries), func(x *modelDelivery) bool {
		return x.redrives != j.redrives || x.attempt != g.maxAttempts
	})
	for _, x := range last {
		if g.mostFailures(j) >= int(g.maxAttempts) && g.mayLoseLastAttempt(j, x) {
			return nil
		}
	}
	return fmt.Errorf("Q2 promise 3: %s allows %d attempts, and has made a dead letter of %s", g.name, g.maxAttempts, j)
}

// mayLoseLastAttempt reports whether the delivery for a job's last attempt may end in a dead letter.
func (g *modelGroup) mayLoseLastAttempt(j *modelJob, x *modelDelivery) bool {
	mayHaveRun := x.asked || x.started
	switch {
	case x.failed, x.started && (j.nature == fails || j.nature == panics || j.nature == crashes):
		return true
	case x.lostWith == notLost:
		return false
	case j.nature != succeeds || g.maxAttempts == 1: // with one attempt, promise 1 wins
		return mayHaveRun
	default: // no neighbour may be the cause
		return mayHaveRun && x.lostWith == lostToFault
	}
}

// checkEnded returns an error if a job has left its group without a reason. That includes promise 2.
func (g *modelGroup) checkEnded(j *modelJob, now int64) error {
	switch {
	case j.acked, j.mayBeAbsent, j.mayHaveExpired(now):
		return nil
	case j.nature == succeeds || j.nature == failsOnce:
		return fmt.Errorf("Q1 %s has lost %s", g.name, j)
	default:
		return fmt.Errorf("Q2 promise 2: %s has no dead letter for %s", g.name, j)
	}
}

// redrive gives a dead letter all its attempts again. It no longer has a TTL.
func (j *modelJob) redrive() {
	j.redrives++
	j.unordered, j.expires = true, interval{}
}
