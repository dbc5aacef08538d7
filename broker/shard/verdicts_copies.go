// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"

	"margay.dev/wire/code"
)

// A proxy may send one attempt of an external producer twice, and return the response to either copy. If
// that is a refusal, the other copy must not succeed later. The producer must ask for this rule, because
// one without it may poll a lock with a single sequence.

// maxUnlogged bounds each generation of [unlogged].
const maxUnlogged = 100_000

// unlogged holds the refused attempts that the log has no space for. They last only as long as the leader,
// so their refusals are not reported as fenced.
type unlogged struct {
	newer, older map[[12]byte]uint32 // attempts by request
	since        int64               // shard time (us) at which newer began
}

func (u *unlogged) put(at int64, request [12]byte, attempt uint32) {
	if u.newer == nil || len(u.newer) >= maxUnlogged {
		u.older, u.newer, u.since = u.newer, map[[12]byte]uint32{}, at
	}
	u.newer[request] = max(u.newer[request], attempt)
}

// has reports whether the attempt, or a later one, was refused. It first drops an old generation.
func (u *unlogged) has(at int64, request [12]byte, attempt uint32) bool {
	if at-u.since > minVerdictLife.Microseconds() {
		u.older, u.newer, u.since = u.newer, nil, at
		if u.older != nil {
			u.newer = map[[12]byte]uint32{} // or put would drop the older generation
		}
	}
	newer, inNewer := u.newer[request]
	older, inOlder := u.older[request]
	return (inNewer && newer >= attempt) || (inOlder && older >= attempt)
}

// copyRequest identifies the refusals of a write. It differs from [writeRequest], under which the refused
// attempt's own number is still admitted.
func copyRequest(p *Publish) [12]byte {
	request := writeRequest(p.Batch)
	request[0] ^= 0xff
	return request
}

// fenceCopies remembers that a publish is refused for a reason that another write can remove. The caller
// sends the refusal.
func (t *verdicts) fenceCopies(now int64, p *Publish, refusal *code.Error, eff *Effects) {
	if !p.FenceCopies || refusal.Class != code.ClassFatal { // after a transient error, the same attempt is repeated
		return
	}
	// The verdicts of a polled lock must not displace records, including the lock itself. They must also
	// leave disk space and verdicts for retries.
	noSpace := (t.log.cfg.MaxBytes > 0 && !t.log.cfg.KeepNewest) || t.log.full || t.crowded(now)
	request := copyRequest(p)
	switch v := t.latest[request]; {
	case v != nil && v.Outcome >= p.attempt():
	case noSpace:
		t.unlogged.put(t.log.at(now), request, p.attempt())
		return
	default:
		t.record(now, request, p.attempt(), eff)
	}
	p.fenced = true
}

// checkCopy returns an error if a publish that could now be stored is a copy of a refused attempt.
func (t *verdicts) checkCopy(now int64, p *Publish) *code.Error {
	if !p.External {
		return nil
	}
	request := copyRequest(p)
	v := t.latest[request]
	if logged := v != nil && v.Outcome >= p.attempt(); !logged && !t.unlogged.has(t.log.at(now), request, p.attempt()) {
		return nil
	}
	return code.New(code.OutOfOrder, "write %d was refused before: use a new sequence",
		p.Batch.ProducerSequence()).WithClass(code.ClassUnknown)
}

// mayHoldLater reports whether conditions that have failed can hold in future. A key can become absent, or
// get a version that is yet to be used, but it never returns to an earlier one.
func mayHoldLater(conditions []Condition, nextOffset uint64) bool {
	return slices.ContainsFunc(conditions, func(c Condition) bool { return c.Version == 0 || c.Version > nextOffset })
}
