// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"math"
	"slices"
	"testing"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// unlimited is credit without a limit, except for the handlers that a throttled group observes.
type unlimited struct{ handlers, out int }

func (u *unlimited) Take(n int) int          { u.out += n; return n }
func (u *unlimited) TakeStartable(n int) int { return u.Take(max(min(n, max(u.handlers, 1)-u.out), 0)) }
func (*unlimited) Suspend() bool             { return false }
func (u *unlimited) Give(n int)              { u.out -= n }

// groupRig drives a core as the host does. It writes and flushes appended batches at once, and
// keeps them for a restart.
type groupRig struct {
	t          *testing.T
	c          *Core
	cfg        Config
	log        []batch.Batch
	now        int64
	eff        Effects
	deliveries map[*group.Consumer][]group.Handed
	got        map[any]Answer
	next       byte

	gone    []*group.Consumer
	lagging bool // with Config.Replicas, nothing commits until the test steps Quorum
	slow    bool // scans are queued in waiting
	waiting []group.Scan

	slowPlaces bool         // a build of the relocated messages' index is left in unbuilt
	unbuilt    *BuildPlaces // the build that buildPlaces completes
}

func newGroupRig(t *testing.T, cfg Config) *groupRig {
	r := &groupRig{t: t, cfg: cfg, now: 1_000_000, deliveries: map[*group.Consumer][]group.Handed{}, got: map[any]Answer{}}
	r.cfg.Node = "n"
	r.open()
	return r
}

func (r *groupRig) open() {
	r.cfg.Generation++
	r.c = New(r.cfg)
	for _, b := range r.log {
		if err := r.c.Replay(b); err != nil {
			r.t.Fatal(err)
		}
	}
	if n := len(r.log); n > 0 {
		r.c.Recovered(r.log[n-1].Sequence()+1, r.log[n-1].NextOffset(), false)
	}
	r.deliveries = map[*group.Consumer][]group.Handed{}
}

func (r *groupRig) step(ev Event) {
	r.t.Helper()
	r.c.Step(r.now, ev, &r.eff)
	r.perform()
	for i := 0; ; i++ {
		if at := r.c.Next(); at == 0 || at > r.now {
			return
		}
		if i > 100 {
			r.t.Fatal("the core is still busy after 100 steps")
		}
		r.c.Step(r.now, Time{}, &r.eff)
		r.perform()
	}
}

func (r *groupRig) perform() {
	for _, b := range r.eff.Append {
		r.log = append(r.log, append(batch.Batch(nil), b...))
	}
	if n := len(r.log); n > 0 {
		r.c.Step(r.now, Flushed{Length: r.log[n-1].Sequence() + 1}, &r.eff)
		if !r.lagging {
			r.c.Step(r.now, Quorum{Length: r.c.log.durable.flushed}, &r.eff)
		}
	}
	r.gone = append(r.gone, r.eff.Gone...)
	for _, a := range r.eff.Answers {
		if a.To != nil {
			r.got[a.To] = a
		}
	}
	for _, h := range r.eff.Hands {
		r.deliveries[h.To] = append(r.deliveries[h.To], h.Items...)
	}
	scans, places, head, drop := r.eff.Scans, r.eff.Places, r.eff.Reclaim, r.eff.Drop
	measure, hands := r.eff.Measure, slices.Clone(r.eff.Hands)
	keys := r.eff.Keys
	r.eff.Scans = nil
	r.eff.Reset()
	if keys != nil {
		r.index(keys.Add, KeysBuilt{Build: keys})
	}
	for _, h := range hands {
		r.start(h)
	}
	r.measure(measure)
	r.relocate(head)
	for drop > 0 && r.log[0].Sequence() < drop {
		r.log = r.log[1:]
	}
	if places != nil && r.slowPlaces {
		r.unbuilt = places
	} else if places != nil {
		r.index(places.Add, PlacesBuilt{Build: places})
	}
	if r.slow {
		r.waiting = append(r.waiting, scans...)
		return
	}
	r.scan(scans)
}

// index adds the log to an index, and reports that with the event built.
func (r *groupRig) index(add func(batch.Batch) error, built Event) {
	for _, b := range r.log {
		if err := add(b); err != nil {
			r.t.Fatal(err)
		}
	}
	r.c.Step(r.now, built, &r.eff)
	r.perform()
}

// buildPlaces ends slowPlaces, and completes the build that it has held back.
func (r *groupRig) buildPlaces() {
	r.slowPlaces = false
	r.index(r.unbuilt.Add, PlacesBuilt{Build: r.unbuilt})
	r.step(Time{})
}

// scan carries out scans.
func (r *groupRig) scan(scans []group.Scan) {
	for _, x := range scans {
		ev := &GroupsScanned{group.Scanned{Scan: x, Next: x.From}}
		for i, b := range r.log {
			if b.TakesOffsets() && b.NextOffset() > x.From && b.Sequence() < r.c.log.mark {
				if x.Calls && i > 0 && !r.log[i-1].TakesOffsets() {
					ev.Batches = append(ev.Batches, r.log[i-1])
				}
				ev.Batches = append(ev.Batches, b)
				ev.Next = b.NextOffset()
			}
		}
		r.c.Step(r.now, ev, &r.eff)
		r.perform()
	}
}

// measure carries out a measurement, unless it is nil.
func (r *groupRig) measure(m *Measure) {
	if m == nil {
		return
	}
	err := m.Run(func(from, until uint64, add func(batch.Batch) error) (err error) {
		for _, b := range r.log {
			if from <= b.Sequence() && b.Sequence() < until && err == nil {
				err = add(b)
			}
		}
		return err
	})
	if err != nil {
		r.t.Fatal(err)
	}
	r.c.Step(r.now, Measured{Measure: m}, &r.eff)
	r.perform()
}

// relocate compacts the oldest segment as the host does.
func (r *groupRig) relocate(head *ReclaimHead) {
	if head == nil {
		return
	}
	r.carry(head)
	done := Carried{Head: *head}
	if err := r.got["carry"].Err; err != nil {
		done.Err = err
	}
	r.c.Step(r.now, done, &r.eff)
	r.perform()
}

// carry relocates the live records of the oldest segment, except a cache's tombstones.
func (r *groupRig) carry(head *ReclaimHead) {
	live := r.c.LiveMessages(*head)
	ev := &Carry{To: "carry"}
	for _, b := range r.log {
		if b.Sequence() >= head.To.Sequence {
			continue
		}
		if b.IsControl() {
			replies, err := live.Replies(b)
			if err != nil {
				r.t.Fatal(err)
			}
			ev.Replies = append(ev.Replies, replies...)
			continue
		}
		for records := b.Records(); ; {
			var rec batch.Record
			ok, err := records.Next(&rec)
			if err != nil {
				r.t.Fatal(err)
			}
			if !ok {
				break
			}
			keep := live.Has(records.Offset(), b.Sequence(), b.IsCarried())
			if r.cfg.KeepNewest {
				keep = Live(r.c.View().Keys, rec.Key, records.Offset(), b.Sequence())
			}
			if !keep {
				continue
			}
			ev.Records = append(ev.Records, batch.Carried{
				Record: rec.Clone(), Offset: records.Offset(), Generation: records.Generation(), AppendTime: records.AppendTime(),
			})
			ev.Sequence = append(ev.Sequence, b.Sequence())
		}
	}
	r.c.Step(r.now, ev, &r.eff)
	r.perform()
}

func (r *groupRig) push(records ...batch.Record) {
	r.t.Helper()
	r.step(&Publish{Batch: r.build(records...), To: "push"})
	if a := r.got["push"]; a.Err != nil {
		r.t.Fatal(a.Err)
	}
}

func (r *groupRig) build(records ...batch.Record) batch.Batch {
	r.t.Helper()
	b := batch.NewBuilder(batch.Limits{})
	for _, rec := range records {
		if rec.Value == nil {
			rec.Value = []byte("v")
		}
		if err := b.Add(rec); err != nil {
			r.t.Fatal(err)
		}
	}
	built, err := b.Build(0, 0, batch.None)
	if err != nil {
		r.t.Fatal(err)
	}
	return built
}

func (r *groupRig) command(x group.Command) *group.Done {
	r.t.Helper()
	if x.ID == [16]byte{} {
		r.next++
		x.ID[0] = r.next
	}
	x.To = "command"
	r.step(&GroupCommand{x})
	a := r.got["command"]
	if a.Err != nil {
		r.t.Fatal(a.Err)
	}
	return a.Done
}

func (r *groupRig) create(change func(*batch.GroupSettings)) {
	r.t.Helper()
	s := batch.DefaultGroupSettings()
	if change != nil {
		change(&s)
	}
	r.command(group.Command{Op: group.Create, Name: "g", Group: 7, Settings: &s})
}

// wideWindow is a start window that no test fills.
type wideWindow struct{}

func (wideWindow) StartWindow() int { return math.MaxInt }

// native returns c with the features of Margay's own clients. A consumer without them is one of the Kafka listener.
func native(c group.Consumer) *group.Consumer {
	c.Starts, c.Notify, c.Offers = wideWindow{}, true, true
	return &c
}

// start extends the claims that a consumer must extend before it starts their messages, as an idle worker does.
func (r *groupRig) start(h group.Hand) {
	x := group.Extension{Group: h.Group, Resets: h.Resets, Generation: r.cfg.Generation}
	for _, it := range h.Items {
		if it.Prefetched || h.Offer {
			x.Tokens = append(x.Tokens, group.Token{HandOut: it.HandOut, Offset: it.Offset})
		}
	}
	if len(x.Tokens) > 0 {
		r.c.Step(r.now, &ExtendClaims{Extension: x}, &r.eff)
		r.perform()
	}
}

func (r *groupRig) join() *group.Consumer {
	r.t.Helper()
	c := native(group.Consumer{Credit: &unlimited{}, Concurrency: 1})
	r.step(&JoinGroup{Group: "g", Consumer: c, To: c})
	if a := r.got[c]; a.Err != nil {
		r.t.Fatal(a.Err)
	}
	return c
}

// take returns the deliveries to a consumer since the last call.
func (r *groupRig) take(c *group.Consumer) []group.Handed {
	h := r.deliveries[c]
	r.deliveries[c] = nil
	return h
}

func (r *groupRig) settle(op group.Op, h group.Handed) []group.Failed {
	r.t.Helper()
	return r.settleAt(r.cfg.Generation, op, h)
}

func (r *groupRig) settleAt(generation uint64, op group.Op, h group.Handed) []group.Failed {
	r.t.Helper()
	r.step(&Settle{List: []*group.Settlement{{
		Group: 7, Generation: generation, Tokens: []group.Token{{Op: op, HandOut: h.HandOut, Offset: h.Offset}}, To: "settle",
	}}})
	a := r.got["settle"]
	if a.Err != nil {
		r.t.Fatal(a.Err)
	}
	return a.Failed
}

func (r *groupRig) info() (i group.Info) {
	r.t.Helper()
	r.step(&Inspect{Look: func(v *group.View) { i, _ = v.Info("g") }, To: "info"})
	return i
}

func (r *groupRig) wantOffsets(c *group.Consumer, want ...uint64) []group.Handed {
	r.t.Helper()
	got := r.take(c)
	if len(got) != len(want) {
		r.t.Fatalf("delivered %v, want offsets %v", got, want)
	}
	for i := range got {
		if got[i].Offset != want[i] {
			r.t.Fatalf("delivered %v, want offsets %v", got, want)
		}
	}
	return got
}

// segments returns the log's segments, as the host would report them.
func (r *groupRig) segments() (list []Segment) {
	for _, b := range r.log {
		if b.IsCheckpointStart() {
			list = append(list, Segment{BaseSequence: b.Sequence(), BaseOffset: b.BaseOffset()})
		}
		s := &list[len(list)-1]
		s.Bytes += int64(b.Size())
		s.LastAppendTime = b.AppendTime()
	}
	return list
}
