// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Condition requires the key of a record in the batch to have a given version. A key's version is
// the offset of its newest record plus one, or 0 if it is absent: never written, deleted, expired
// or removed by retention.
type Condition struct {
	Record  int // index in the batch
	Version uint64
	// Generation, unless 0, is the expected record's generation. It distinguishes a lost record
	// from a later one at the same offset.
	Generation uint64
}

// checkConditions checks a publish's conditions atomically with its append. If it returns an error, it
// has arranged that response.
func (k *keys) checkConditions(now int64, p *Publish, eff *Effects) *code.Error {
	if len(p.Conditions) == 0 {
		return nil
	}
	if err := k.require(now, eff); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err})
		return err
	}
	dependsOn, err := k.compare(k.log.at(now), p)
	if err == nil {
		return nil
	}
	if mayHoldLater(p.Conditions, k.log.nextOffset) {
		k.verdicts.fenceCopies(now, p, err, eff)
	}
	k.replies.refuseAfter(p, dependsOn, err, eff)
	return err
}

// checkConditionRecords returns an error unless the conditions are in order, and each has a record with a key.
func checkConditionRecords(p *Publish) *code.Error {
	return eachCondition(p, func(Condition, []byte) *code.Error { return nil })
}

// eachCondition calls check with each condition and its record's key, until there is an error.
func eachCondition(p *Publish, check func(want Condition, key []byte) *code.Error) *code.Error {
	var m batch.Meta
	metas := p.Batch.Metas()
	next := 0
	for i := 0; next < len(p.Conditions); i++ {
		ok, err := metas.Next(&m)
		want := p.Conditions[next]
		if err != nil || !ok || want.Record < i {
			return code.New(code.BadRequest, "condition %d refers to record %d in a batch of %d, which is out of range or order", next, want.Record, p.Batch.Count())
		}
		if want.Record > i {
			continue
		}
		if m.Key == nil {
			return code.New(code.BadRequest, "condition %d refers to record %d, which has no key", next, i).With(code.DetailIndex, uint64(i))
		}
		next++
		if err := check(want, m.Key); err != nil {
			return err
		}
	}
	return nil
}

// compare returns an error for the first condition that fails. If a pending record caused that,
// dependsOn is the offset after it.
func (k *keys) compare(at int64, p *Publish) (dependsOn uint64, refusal *code.Error) {
	refusal = eachCondition(p, func(want Condition, key []byte) *code.Error {
		have, pendingEnd := k.versionOf(key, at)
		if k.log.satisfies(have, want) {
			return nil
		}
		dependsOn = pendingEnd
		return conflict(want, have)
	})
	return dependsOn, refusal
}

// versionOf returns a key's version at a time. If a pending record has set that, dependsOn is the offset after it.
func (k *keys) versionOf(key []byte, at int64) (version, dependsOn uint64) {
	n, known := k.newest(key)
	if known {
		version = n.version(k.log.start, at)
	}
	if n.pending {
		dependsOn = n.Offset + 1
	}
	return version, dependsOn
}

// satisfies reports whether a key with a version meets a condition.
func (seq *sequencer) satisfies(have uint64, want Condition) bool {
	return have == want.Version && !seq.lostVersion(want)
}

// conflict returns the error for a condition that a key's version does not satisfy.
func conflict(want Condition, have uint64) *code.Error {
	var e *code.Error
	switch {
	case have == want.Version:
		e = code.New(code.Conflict, "record %d expects version %d of generation %d, which was lost: read the key again", want.Record, have, want.Generation)
	case have == 0:
		e = code.New(code.Conflict, "record %d expects version %d of its key, which is absent", want.Record, want.Version)
	case want.Version == 0:
		e = code.New(code.Conflict, "record %d expects its key to be absent, but it has version %d", want.Record, have)
	default:
		e = code.New(code.Conflict, "record %d expects version %d of its key, which has version %d", want.Record, want.Version, have)
	}
	return e.With(code.DetailLatest, have).With(code.DetailIndex, uint64(want.Record))
}
