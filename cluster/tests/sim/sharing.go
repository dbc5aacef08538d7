// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"margay.dev/client/simulate"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// sharingPlan is how a run uses format version 10.
type sharingPlan struct {
	// gathers makes publishers join their single records in independent batches, once the version permits it.
	gathers bool
	// raiseAt, unless zero, makes the run start at version 9. The version rises then, which may be after the run.
	raiseAt time.Duration
}

// drawSharing has a source of its own, so that it changes no other choice of a seed.
func (p *plan) drawSharing(rng *rand.Rand) {
	p.sharing.gathers = rng.IntN(2) == 0
	if rng.IntN(3) == 0 {
		p.sharing.raiseAt = 1 + time.Duration(rng.Int64N(int64(p.length)*5/4))
	}
}

// scheduleRaise sets the first format version, and plans the two steps of its rise. Each broker learns of them
// late, so a leader may still have version 9 when a client or another replica has version 10.
func (c *catalog) scheduleRaise() {
	at := c.w.plan.sharing.raiseAt
	if at == 0 {
		c.snap.Format = control.NewestFormat()
		return
	}
	c.snap.Format = control.FormatMinimum
	if at > c.w.plan.length {
		return
	}
	c.w.after(at, "raise", func() {
		c.snap.NextFormat = control.FormatSharedIDs
		c.publish()
		c.finishRaise()
	})
}

// finishRaise takes the second step once every directory has recorded the version.
func (c *catalog) finishRaise() {
	unrecorded := func(n *node) bool { return !n.proc.running() || n.dir.Format() < int(c.snap.NextFormat) }
	if slices.ContainsFunc(c.w.nodes, unrecorded) {
		c.w.after(20*time.Millisecond, "raise", c.finishRaise)
		return
	}
	c.snap.Format, c.snap.NextFormat = c.snap.NextFormat, 0
	c.w.logf("the format version rises")
	c.w.replication["raised formats"]++
	c.publish()
}

// checkFormat checks that release 0.14 could read a batch that is committed under version 9.
func (l *ledger) checkFormat(b batch.Batch) {
	if l.w.catalog.snap.Format >= control.FormatSharedIDs {
		return
	}
	entries, _ := b.Entries() // the log has verified the batch
	isNew := func(e batch.Entry) bool { return e.Type() > batch.TypeSkipped }
	if b.Attributes() >= batch.AttrIDs || slices.ContainsFunc(entries, isNew) {
		l.w.fail("%s: batch %d needs format version 10, which the cluster lacks", l.plan.Name, b.Sequence())
	}
}

// gather keeps a write for an independent batch, and reports whether it did.
func (p *publisher) gather(o *outgoing) bool {
	switch {
	case !p.w.plan.sharing.gathers, p.w.catalog.snap.Format < control.FormatSharedIDs:
		return false
	case p.mode == named, len(o.records) > 1, len(o.derives) > 0, o.call.KeepMs != 0:
		return false
	}
	if len(p.gathered) == 0 {
		p.later(oneOf(p.w.rng, 0, time.Millisecond, 80*time.Millisecond), p.seal)
	}
	if p.gathered = append(p.gathered, o); len(p.gathered) == batch.MaxIndependent || p.w.chance(12) {
		p.seal()
	}
	return true
}

// seal gives the gathered writes to the line, in one batch.
func (p *publisher) seal() {
	members := p.gathered
	p.gathered = nil
	if len(members) == 0 {
		return
	}
	shared := &outgoing{members: members, level: members[0].level}
	for i, o := range members {
		shared.records = append(shared.records, o.records...)
		for _, c := range o.conditions {
			c.Record = uint32(i)
			shared.conditions = append(shared.conditions, c)
		}
	}
	p.w.replication["shared batches"]++
	p.enqueue(shared)
}

// finishShared ends each member of an independent batch as if it had been sent alone.
func (p *publisher) finishShared(d simulate.Done[*outgoing]) {
	shared := d.Item.Value
	outcomes := d.Item.Outcomes(d.Err, nil)
	for i, o := range shared.members {
		x := outcomes[i]
		// The response to a retry, like that to an inquiry, has the versions of its own time.
		o.shared, o.inquired = true, shared.inquired || shared.attempts > 1
		if x.Err != nil {
			p.end(o, nil, x.Err, 0)
			continue
		}
		p.end(o, &wire.Published{BaseOffset: x.Offset, Generation: x.Generation, AppendTime: x.AppendTime, Count: 1, Reached: x.Reached}, nil, 0)
	}
}

// countLosers counts the rare responses to independent batches.
func (w *world) countLosers(f *wire.Published) {
	switch {
	case len(f.Losers) == 0:
	case f.Refusal != nil && f.Refusal.Code != code.Conflict:
		w.replication["duplicates in refused batches"]++
	case f.Count == 0:
		w.replication["batches without a winner"]++
	case f.Reached.Has(wire.ReachedDuplicate):
		w.replication["retries with losers"]++
	default:
		w.replication["rebuilt batches"]++
	}
}
