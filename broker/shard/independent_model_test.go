// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// row is a record in the model. Its timestamp is unique, and identifies it in the log.
type row struct {
	timestamp  int64
	key, id    string
	deletes    bool
	ttl        time.Duration
	expects    *uint64
	offset     uint64
	appendTime int64
	generation uint64
}

// parcel is an independent batch as its publisher knows it.
type parcel struct {
	producer uint64 // 0 if it is never sent again
	rows     []row
	attempt  uint32       // highest number so far
	fenced   bool         // a fenced refusal has ended it, so that only earlier attempts can still arrive
	fates    []batch.Fate // as predicted when it was last appended
}

// forecast is the response that one attempt must get, unless a write fails first.
type forecast struct {
	parcel    *parcel
	attempt   uint32
	base      uint64
	losers    []shard.Loser
	refusal   code.Code
	dependsOn []int64 // timestamps of the records that must be committed by then, and stay so
}

// market sends independent batches to a core with the faults of a [register]. It predicts each outcome from the log
// alone, as if each record were a single write.
type market struct {
	*register
	parcels   []*parcel
	forecasts map[string]forecast // by recipient
	rows      int64
	full      bool
	promised  []int64 // timestamps of records that a response has depended on
	refused   []int64 // timestamps of records that a response has definitely refused
}

// logged returns the records in the log, including pending ones.
func (w *market) logged() (rows []row) {
	for _, b := range w.all() {
		var r batch.Record
		for records := b.Records(); b.HasOffsets(); {
			if ok, err := records.Next(&r); err != nil {
				w.t.Fatal(err)
			} else if !ok {
				break
			}
			x := row{
				timestamp: r.Timestamp, key: string(r.Key), deletes: r.Value == nil, ttl: r.TTL,
				offset: records.Offset(), appendTime: b.AppendTime(), generation: b.Generation(),
			}
			if len(r.Headers) > 0 {
				x.id = string(r.Headers[0].Value)
			}
			rows = append(rows, x)
		}
	}
	return rows
}

func lastRow(rows []row, matches func(row) bool) (row, bool) {
	for _, r := range slices.Backward(rows) {
		if matches(r) {
			return r, true
		}
	}
	return row{}, false
}

func remembers(r row, at int64) bool {
	return r.id != "" && at-r.appendTime < modelWindow.Microseconds()
}

func originalIn(rows []row, x row, at int64) (row, bool) {
	return lastRow(rows, func(r row) bool { return remembers(r, at) && r.id == x.id && r.key == x.key })
}

// versionIn returns a key's version, and the timestamp of the record that has set it, or 0.
func (w *market) versionIn(rows []row, key string, at int64) (version uint64, timestamp int64) {
	r, ok := lastRow(rows, func(r row) bool { return r.key == key })
	expired := r.ttl > 0 && r.appendTime+r.ttl.Microseconds() <= at
	if !ok || r.deletes || expired || r.offset < w.core.View().Start.Offset {
		return 0, r.timestamp
	}
	return r.offset + 1, r.timestamp
}

func (f *forecast) duplicate(i int, original row) {
	f.losers = append(f.losers, shard.Loser{
		Record: uint8(i), Fate: batch.FateDuplicate, Value: original.offset, Generation: original.generation, AppendTime: original.appendTime,
	})
	f.dependsOn = append(f.dependsOn, original.timestamp)
}

func (f *forecast) conflict(i int, version uint64, cause int64) {
	f.losers = append(f.losers, shard.Loser{Record: uint8(i), Fate: batch.FateConflict, Value: version})
	if cause != 0 {
		f.dependsOn = append(f.dependsOn, cause)
	}
}

// predictRetry returns the forecast for a parcel whose winners are in the log.
func (w *market) predictRetry(p *parcel, rows []row, at int64) forecast {
	f := forecast{parcel: p}
	end := 0 // number of rows up to the last winner
	for _, x := range slices.Backward(p.rows) {
		if i := slices.IndexFunc(rows, func(r row) bool { return r.timestamp == x.timestamp }); i >= 0 {
			f.base, end = rows[i].offset, max(end, i+1)
			f.dependsOn = append(f.dependsOn, x.timestamp)
		}
	}
	for i, x := range p.rows {
		switch original, known := originalIn(rows[:end], x, at); {
		case p.fates[i] == batch.FateConflict:
			version, cause := w.versionIn(rows, x.key, at)
			f.conflict(i, version, cause)
		case p.fates[i] == batch.FateDuplicate && known:
			f.duplicate(i, original)
		case p.fates[i] == batch.FateDuplicate:
			f.losers = append(f.losers, shard.Loser{Record: uint8(i), Fate: batch.FateForgotten})
		}
	}
	return f
}

// predict returns the forecast for a parcel of which nothing is in the log, and one for a refusal of all of it.
func (w *market) predict(p *parcel, rows []row, at int64) (decided, refused forecast) {
	before := rows
	decided, refused = forecast{parcel: p}, forecast{parcel: p}
	if len(rows) > 0 {
		decided.base = rows[len(rows)-1].offset + 1
	}
	for i, x := range p.rows {
		if original, ok := originalIn(before, x, at); ok {
			refused.duplicate(i, original)
		}
		version, cause := w.versionIn(rows, x.key, at)
		switch original, duplicate := originalIn(rows, x, at); {
		case duplicate:
			decided.duplicate(i, original)
		case x.expects != nil && *x.expects != version:
			decided.conflict(i, version, cause)
		default:
			x.offset, x.appendTime, x.generation = decided.base+uint64(len(rows)-len(before)), at, w.cfg.Generation
			rows = append(rows, x)
			decided.dependsOn = append(decided.dependsOn, x.timestamp)
		}
	}
	ids := func(rows []row) int {
		return len(slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !remembers(r, at) }))
	}
	switch {
	case len(refused.losers) == len(p.rows):
	case w.full:
		refused.refusal = code.StorageFull
		return refused, refused
	case len(rows) == len(before):
		decided.refusal = code.Conflict
	case ids(rows) > ids(before) && ids(before) >= modelIDs:
		refused.refusal = code.TooMany
		return refused, refused
	}
	return decided, refused
}

func (w *market) sendNew() {
	t, p := w.t, &parcel{}
	if rapid.IntRange(0, 3).Draw(t, "producer") > 0 {
		p.producer = uint64(len(w.parcels) + 1)
	}
	rows := w.logged()
	for range rapid.IntRange(1, 6).Draw(t, "records") {
		w.rows++
		x := row{
			timestamp: w.rows, key: rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "key"),
			id:      rapid.SampledFrom([]string{"", "x", "y", "z"}).Draw(t, "id"),
			deletes: rapid.IntRange(0, 3).Draw(t, "deletes") == 3,
			ttl:     rapid.SampledFrom([]time.Duration{0, 0, 20 * time.Millisecond}).Draw(t, "ttl"),
		}
		version, _ := w.versionIn(rows, x.key, w.now)
		x.expects = rapid.SampledFrom([]*uint64{nil, &version, new(uint64(0))}).Draw(t, "expects")
		p.rows = append(p.rows, x)
	}
	w.parcels = append(w.parcels, p)
	w.send(p, 0)
}

// sendAgain sends a retry, one that asks for a fence, or a late copy of the first attempt.
func (w *market) sendAgain() {
	if len(w.parcels) == 0 {
		return
	}
	p := rapid.SampledFrom(w.parcels[max(len(w.parcels)-8, 0):]).Draw(w.t, "which")
	switch {
	case p.producer == 0:
	case p.fenced || rapid.Bool().Draw(w.t, "late"):
		w.send(p, 0)
	default:
		p.attempt++
		w.send(p, p.attempt)
	}
}

func (w *market) encode(p *parcel, attempt uint32, to string) *shard.Publish {
	publish := &shard.Publish{Independent: true, Passable: true, Attempt: attempt, To: to}
	publish.Level = rapid.SampledFrom([]shard.AckLevel{shard.AckDefault, shard.AckNone}).Draw(w.t, "ack")
	b := batch.NewBuilder(batch.Limits{})
	b.ShareIDs()
	for i, x := range p.rows {
		r := write{key: x.key, id: x.id, deletes: x.deletes}.record()
		r.Timestamp, r.TTL = x.timestamp, x.ttl
		if err := b.Add(r); err != nil {
			w.t.Fatal(err)
		}
		if x.expects != nil {
			publish.Conditions = append(publish.Conditions, shard.Condition{Record: i, Version: *x.expects})
		}
	}
	var err error
	if publish.Batch, err = b.Build(p.producer, min(p.producer, 1), batch.None); err != nil {
		w.t.Fatal(err)
	}
	return publish
}

func (p *parcel) storedIn(rows []row) (timestamps []int64) {
	for _, r := range rows {
		if p.rows[0].timestamp <= r.timestamp && r.timestamp <= p.rows[len(p.rows)-1].timestamp {
			timestamps = append(timestamps, r.timestamp)
		}
	}
	return timestamps
}

// send publishes one attempt, checks what it appends, and notes its forecast.
func (w *market) send(p *parcel, attempt uint32) {
	w.step(shard.Space{Full: w.full}) // a restart has reset it
	w.tries++
	to, rows := fmt.Sprint("attempt ", w.tries), w.logged()
	at, indexed := max(w.now+1, w.core.View().LastAppend), w.core.View().Keys != nil
	w.step(w.encode(p, attempt, to))
	before, after := p.storedIn(rows), p.storedIn(w.logged())
	if len(before) > 0 {
		if !slices.Equal(before, after) {
			w.t.Fatalf("%s has changed the winners from %v to %v", to, before, after)
		}
		w.forecasts[to] = w.predictRetry(p, rows, at)
		return
	}
	f, refused := w.predict(p, rows, at)
	// An attempt may be fenced, and a condition may have to wait for the index.
	mayBeRefused := attempt < p.attempt || !indexed
	var winners []int64
	p.fates = make([]batch.Fate, len(p.rows))
	for _, x := range f.losers {
		p.fates[x.Record] = x.Fate
	}
	for i, x := range p.rows {
		if p.fates[i] == batch.FateStored && f.refusal == 0 {
			winners = append(winners, x.timestamp)
		}
	}
	if !slices.Equal(after, winners) && (len(after) > 0 || !mayBeRefused) {
		w.t.Fatalf("%s has stored %v, want %v", to, after, winners)
	}
	f.attempt = attempt
	w.forecasts[to] = f
	if mayBeRefused {
		w.forecasts[to+" refused"] = refused
	}
}

// verify compares the responses so far with their forecasts, and the log with all earlier responses.
func (w *market) verify() {
	w.gather()
	for _, a := range w.responses {
		w.verifyResponse(a)
	}
	w.responses = nil
	committed := map[int64]bool{}
	for _, r := range w.logged() {
		committed[r.timestamp] = r.offset < w.core.View().Ceiling
		if slices.Contains(w.refused, r.timestamp) {
			w.t.Fatalf("record %d was definitely refused, but is stored", r.timestamp)
		}
	}
	for _, timestamp := range w.promised {
		if !committed[timestamp] {
			w.t.Fatalf("a response has depended on record %d, which is not committed", timestamp)
		}
	}
}

func (w *market) verifyResponse(a shard.Answer) {
	to := a.To.(string)
	f := w.forecasts[to]
	var refusal code.Code
	if err := cmp.Or(a.Err, a.Ack.Refusal); err != nil {
		refusal = err.Code
	}
	early, mayBeRefused := w.forecasts[to+" refused"]
	switch {
	case a.Err != nil && (a.Err.Message == "full" || a.Err.Message == "lost"): // a write has failed
		return
	case refusal == code.Opening && !mayBeRefused: // a retry needs the index for its versions
		return
	case mayBeRefused && (refusal == code.Opening || refusal == code.OutOfOrder):
		f = early
		f.refusal = refusal
	}
	count := len(f.parcel.rows) - len(f.losers)
	if f.refusal != 0 {
		count = 0
	}
	if refusal != f.refusal || !slices.Equal(a.Ack.Losers, f.losers) || int(a.Ack.Count) != count || (count > 0 && a.Ack.BaseOffset != f.base) {
		w.t.Fatalf("%s got %+v, %v, want %+v", to, a.Ack, cmp.Or(a.Err, a.Ack.Refusal), f)
	}
	if a.Ack.Committed || len(f.losers) > 0 {
		w.promised = append(w.promised, f.dependsOn...)
	}
	fenced := refusal == code.Conflict && a.Ack.Refusal.Details.Set.Has(code.DetailLastSequence)
	// A fence excludes only the earlier attempts, and the model sends later ones without waiting.
	final := fenced && f.attempt == f.parcel.attempt
	f.parcel.fenced = f.parcel.fenced || final
	for _, x := range f.losers {
		if count > 0 || final {
			w.refused = append(w.refused, f.parcel.rows[x.Record].timestamp)
		}
	}
}

// R16, R17, R26, S7: in any order of events, each record of an independent batch gets the outcome of a single write,
// a retry gets the same winners, and no response is sent before what it depends on is durable.
func TestIndependentBatchesAgainstAModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := &market{forecasts: map[string]forecast{}, register: &register{t: rt, log: sharedLog(t, shard.Config{
			SegmentBytes: 4 << 10, MaxBytes: 8 << 10, DedupWindow: modelWindow, MaxDedupIDs: modelIDs, MinAck: shard.AckNone,
		})}}
		w.responses = nil
		rt.Repeat(map[string]func(*rapid.T){
			"send":  func(*rapid.T) { w.sendNew() },
			"more":  func(*rapid.T) { w.sendNew() },
			"again": func(*rapid.T) { w.sendAgain() },
			"retry": func(*rapid.T) { w.sendAgain() },
			"burst": func(*rapid.T) {
				for range 10 {
					w.sendNew()
					w.sendAgain()
					w.now += 5000
				}
			},
			"build":       func(*rapid.T) { w.build() },
			"write":       func(*rapid.T) { w.write() },
			"flush part":  func(*rapid.T) { w.flushPart() },
			"flush":       func(*rapid.T) { w.flushOut() },
			"write fails": func(*rapid.T) { w.failWrite() },
			"lost flush":  func(*rapid.T) { w.loseFlush() },
			"power cut":   func(*rapid.T) { w.cutPower() },
			"checkpoint":  func(*rapid.T) { w.core.Roll(w.now, 0, &w.eff) },
			"state note": func(*rapid.T) {
				if w.flushOut(); len(w.batches) > 0 {
					w.restoreFromNote()
				}
			},
			"disk":      func(*rapid.T) { w.full = rapid.IntRange(0, 3).Draw(rt, "full") == 3 },
			"time":      func(*rapid.T) { w.now += int64(rapid.IntRange(0, 60_000).Draw(rt, "us")) },
			"retention": func(*rapid.T) { w.retain() },
			"":          func(*rapid.T) { w.verify() },
		})
	})
}
