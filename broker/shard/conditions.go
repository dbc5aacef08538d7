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

// compare returns an error for the first condition that fails. If a pending record caused that,
// dependsOn is the offset after it.
func (k *keys) compare(at int64, p *Publish) (dependsOn uint64, refusal *code.Error) {
	var m batch.Meta
	metas := p.Batch.Metas()
	next := 0
	for i := 0; next < len(p.Conditions); i++ {
		ok, err := metas.Next(&m)
		want := p.Conditions[next]
		if err != nil || !ok || want.Record < i {
			return 0, code.New(code.BadRequest, "condition %d refers to record %d in a batch of %d, which is out of range or order", next, want.Record, p.Batch.Count())
		}
		if want.Record > i {
			continue
		}
		if m.Key == nil {
			return 0, code.New(code.BadRequest, "condition %d refers to record %d, which has no key", next, i)
		}
		next++
		var have uint64
		dependsOn = 0
		n, known := k.newest(m.Key)
		if known {
			have = n.version(k.log.start, at)
		}
		if n.pending {
			dependsOn = n.Offset + 1
		}
		if have != want.Version {
			return dependsOn, conflict(i, want.Version, have)
		}
		if k.log.lostVersion(want) {
			err := code.New(code.Conflict, "record %d expects version %d of generation %d, which was lost: read the key again", i, have, want.Generation)
			return dependsOn, err.With(code.DetailLatest, have).With(code.DetailIndex, uint64(i))
		}
	}
	return 0, nil
}

func conflict(record int, want, have uint64) *code.Error {
	e := code.New(code.Conflict, "record %d expects version %d of its key, which has version %d", record, want, have)
	switch {
	case have == 0:
		e = code.New(code.Conflict, "record %d expects version %d of its key, which is absent", record, want)
	case want == 0:
		e = code.New(code.Conflict, "record %d expects its key to be absent, but it has version %d", record, have)
	}
	return e.With(code.DetailLatest, have).With(code.DetailIndex, uint64(record))
}
