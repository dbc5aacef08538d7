// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"fmt"
	"slices"

	"margay.dev/wire/batch"
)

// This file checks a throttle from the consumers' side (Q25, Q26). It knows nothing of slots. A handler runs a job
// from its start until it settles the job, its consumer leaves, or the claim would have ended. It learns of nothing
// else: not of a lost connection, a seek, or a crash of the leader.

// rateSlack is how early Q26 lets a delivery be (us).
const rateSlack = 10_000

// job is a delivery to a consumer of a throttled group.
type job struct {
	generation, deliveryID uint64
	offset                 uint64
	key                    string
	at                     int64 // time of the delivery
	until                  int64 // when the handler gives up
	started                bool
	unclaimed              bool // it had lost its claim when its leader crashed
	outcome                outcome
}

// outcome is what a consumer has done with a [job].
type outcome uint8

const (
	unsettled outcome = iota
	ackSent
	failureSent
	declined // released, or never received
)

func (j *job) runs(now int64) bool { return j.started && j.outcome == unsettled && now < j.until }

func (w *World) throttled() bool { return w.setup.Settings.Throttle != nil }

// extension returns how long an extension lasts (us). Q25 covers none beyond the ack wait.
func (w *World) extension() int64 {
	if w.throttled() {
		return int64(w.setup.Settings.AckWait)
	}
	return 2 * int64(w.setup.Settings.AckWait)
}

// jobOf returns the job of a delivery. Without a throttle, it returns one that the world does not keep.
func (w *World) jobOf(h *delivery) *job {
	i := slices.IndexFunc(w.jobs, func(j job) bool { return j.generation == h.generation && j.deliveryID == h.deliveryID })
	if i < 0 {
		return &job{}
	}
	return &w.jobs[i]
}

func (w *World) noteDelivered(h *delivery) {
	if w.throttled() {
		key := w.ledger.messages[h.offset].key
		w.jobs = append(w.jobs, job{generation: h.generation, deliveryID: h.deliveryID, offset: h.offset, key: key, at: w.now, until: h.deadline, started: !h.prefetched})
	}
}

func (w *World) noteExtended(h *delivery) {
	j := w.jobOf(h)
	j.started, j.until = true, h.deadline
}

// noteSettled records a settlement, which may be late or repeated.
func (w *World) noteSettled(h *delivery, how outcome) {
	j := w.jobOf(h)
	contradicts := j.outcome != unsettled && j.outcome != ackSent
	cutOff := w.now >= j.until || !j.started
	if how == ackSent && h.generation != w.cfg.Generation && (contradicts || cutOff) {
		w.excuse()
	}
	if j.outcome == unsettled {
		j.outcome = how
	}
}

// noteCrash applies Q25's exceptions for jobs that have lost their claims. It must precede the end of the claims.
func (w *World) noteCrash() {
	if !w.throttled() {
		return
	}
	open := 0
	for _, m := range w.ledger.messages {
		if m.logged.fate == outstanding {
			open++
		}
	}
	shortBacklog := open < int(w.setup.Settings.Throttle.Group.MaxRunning)
	for i := range w.jobs {
		j := &w.jobs[i]
		claimed := slices.ContainsFunc(w.deliveries, func(h delivery) bool {
			return h.live && h.generation == j.generation && h.deliveryID == j.deliveryID
		})
		j.unclaimed = !claimed
		if shortBacklog && w.now < j.until && (j.outcome == unsettled || j.outcome == ackSent) && !claimed {
			w.excuse()
		}
	}
}

// excuse suspends the group's limit until the jobs of earlier leaders have ended.
func (w *World) excuse() {
	if w.throttled() {
		w.excusedUntil = w.now + int64(w.setup.Settings.AckWait)
	}
}

func (w *World) checkThrottle() error {
	if !w.throttled() {
		return nil
	}
	limits := w.setup.Settings.Throttle
	if w.now >= w.excusedUntil {
		if err := w.checkRunning(limits.Group, w.jobs); err != nil {
			return err
		}
	}
	ofLeader := slices.DeleteFunc(slices.Clone(w.jobs), func(j job) bool { return j.generation != w.cfg.Generation })
	if err := checkStarts(limits.Group, ofLeader); err != nil {
		return err
	}
	for i, first := range ofLeader {
		if first.key == "" || slices.ContainsFunc(ofLeader[:i], func(j job) bool { return j.key == first.key }) {
			continue
		}
		ofKey := slices.DeleteFunc(slices.Clone(ofLeader), func(j job) bool { return j.key != first.key })
		if err := w.checkRunning(limits.Key, append(w.inheritedJobs(first.key), ofKey...)); err != nil {
			return fmt.Errorf("key %s: %w", first.key, err)
		}
		if err := checkStarts(limits.Key, ofKey); err != nil {
			return fmt.Errorf("key %s: %w", first.key, err)
		}
	}
	return nil
}

// inheritedJobs returns the jobs of earlier leaders that count for a key.
func (w *World) inheritedJobs(key string) []job {
	return slices.DeleteFunc(slices.Clone(w.jobs), func(j job) bool {
		if j.key != key || j.generation == w.cfg.Generation || w.now < w.excusedUntil {
			return true
		}
		return j.unclaimed || w.ledger.messages[j.offset].logged.fate != outstanding
	})
}

func (w *World) checkRunning(limits batch.ThrottleLimits, jobs []job) error {
	running := slices.DeleteFunc(slices.Clone(jobs), func(j job) bool { return !j.runs(w.now) })
	if limits.MaxRunning > 0 && len(running) > int(limits.MaxRunning) {
		return fmt.Errorf("%d jobs may run, and these do (Q25): %+v", limits.MaxRunning, running)
	}
	return nil
}

// checkStarts checks every window of jobs that are in the order of their delivery.
func checkStarts(limits batch.ThrottleLimits, jobs []job) error {
	if limits.Rate == 0 {
		return nil
	}
	started := slices.DeleteFunc(slices.Clone(jobs), func(j job) bool { return !j.started || j.outcome == declined })
	for i, first := range started {
		for n, last := range started[i:] {
			most := int64(max(limits.Burst, 1)) + (last.at-first.at+rateSlack)*int64(limits.Rate)/int64(limits.Period)
			if int64(n+1) > most {
				return fmt.Errorf("%d jobs start in %d us, and %d may (Q26)", n+1, last.at-first.at, most)
			}
		}
	}
	return nil
}
