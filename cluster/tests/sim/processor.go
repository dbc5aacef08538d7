// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/client/simulate"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file runs the processor workload. The simulator's logs have one shard each, so a log stands in for each
// shard of the input, the state, the output and the counters.

const (
	processorName = "billing"
	processorKeys = simulate.Keys(processorName)
	bystanderKey  = "bystander"
	effectFormat  = "effect %d of run %d"
)

// drawProcessorPlan draws the brokers and faults of the mixed workload, except those that may lose records.
func drawProcessorPlan(rng *rand.Rand, cluster bool) plan {
	p := draw(rng, Options{Cluster: cluster})
	p.processes, p.logs, p.limits = true, nil, shard.Limits{Producers: 2}
	add := func(role string, shards int, preset string) {
		for i := range shards {
			l := logPlan{
				ID: batch.LogID{byte(len(p.logs) + 1)}, Name: fmt.Sprint(role, i), Shards: 1, Preset: preset,
				MinAck: control.AckQuorum, SegmentBytes: oneOf[int64](rng, 4<<10, 8<<10),
			}
			l.SetDefaults()
			l.shard.Log, l.compacted = l.Name, l.Keep != control.KeepAll
			if cluster {
				l.Replicas = oneOf(rng, p.copies...)
			}
			p.logs = append(p.logs, l)
		}
	}
	add("input", 1+rng.IntN(2), control.PresetStream)
	add("state", 1+rng.IntN(3), control.PresetCache)
	add("output", 1+rng.IntN(2), oneOf(rng, control.PresetStream, control.PresetQueue))
	add("counters", 1, control.PresetCache)
	add("restored", rng.IntN(4)/3, control.PresetStream)
	p.loseNothing()
	if rng.IntN(2) == 0 {
		p.faults = append(p.faults, fault{time.Duration(rng.Int64N(int64(p.length))), diskFull})
	}
	p.length += 2 * time.Second // time to meet what the last fault has left
	return p
}

// processing is a processor with its logs, its members and the other clients of those logs.
type processing struct {
	w     *world
	model processorModel

	inputs, states, outputs []*ledger
	counters                *ledger
	replaced                *ledger // the first output shard before its restore, or nil
	outputShards            int     // the output's present number of shards

	owners  []*member // the newest member of each input shard that exists by now
	input   []logCopy
	writing int // writes of the feeder, the outside writer and the operator that are in flight
	// bystanders counts the ordinary producers that each log has admitted.
	bystanders map[*ledger]int
}

func (p *processing) String() string { return "the processor's other clients" }

func (w *world) playProcessor() {
	named := func(role string) []*ledger {
		return slices.DeleteFunc(slices.Clone(w.ledgers), func(l *ledger) bool { return !strings.HasPrefix(l.plan.Name, role) })
	}
	p := &processing{
		w: w, model: processorModel{rng: w.rng, accepted: map[int]bool{}}, bystanders: map[*ledger]int{}, outputShards: 1,
		inputs: named("input"), states: named("state"), outputs: named("output"), counters: named("counters")[0],
	}
	w.actors = append(w.actors, p)
	for _, l := range named("restored") {
		w.after(w.between(w.plan.length/2, w.plan.length), "restore", func() {
			w.logf("the first output shard is restored from an empty backup")
			p.replaced, p.outputs[0] = p.outputs[0], l
		})
	}
	p.start()
	for _, f := range w.plan.faults {
		w.after(f.at, "fault", func() { w.inject(f.kind, w.victim()) })
	}
	w.runUntil(w.plan.length)
	w.heal()
	if !w.settle(quiet/2) || !p.audit() || !w.auditReplicas() {
		return
	}
	// New members must find nothing to do, also if the brokers have only what they have flushed.
	w.logf("the last power cut")
	w.blackout()
	for shard, m := range p.owners {
		m.stop()
		p.owners[shard] = p.newMember(shard)
	}
	if w.settle(0) {
		p.audit()
	}
}

func (p *processing) start() {
	for _, l := range p.w.ledgers {
		if l.plan.compacted {
			(&compactor{caller{w: p.w, plan: l.plan}}).start()
		}
	}
	p.addInputShard()
	p.repeat(60*time.Millisecond, p.feed)
	p.repeat(200*time.Millisecond, p.writeOutside)
	p.repeat(300*time.Millisecond, p.publishAsBystander)
	p.repeat(600*time.Millisecond, p.disturb)
}

// repeat calls f after each random pause, until the faults stop.
func (p *processing) repeat(longestPause time.Duration, f func()) {
	p.w.after(p.w.between(0, longestPause), "processing", func() {
		if !p.w.calm {
			f()
			p.repeat(longestPause, f)
		}
	})
}

func (p *processing) done() bool { return p.writing == 0 }

func (p *processing) addInputShard() {
	p.input = append(p.input, logCopy{ledger: p.inputs[len(p.input)], records: map[uint64]simulate.InputRecord{}})
	p.owners = append(p.owners, p.newMember(len(p.owners)))
}

// disturb grows a log, lets time pass, or replaces a member. There are no locks, so members overlap.
func (p *processing) disturb() {
	w, i := p.w, p.w.rng.IntN(len(p.owners))
	w.conns = slices.DeleteFunc(w.conns, func(c *conn) bool { return c.down.dead }) // each request adds one
	switch old := p.owners[i]; {
	case len(p.owners) < len(p.inputs) && w.chance(3):
		w.replication["grown inputs"]++
		p.addInputShard()
	case p.outputShards < len(p.outputs) && w.chance(3):
		w.replication["grown outputs"]++
		p.outputShards++
	case w.chance(5):
		w.logf("every producer has now been idle for long")
		w.setSkew(w.skew + shard.ProducerIdle + time.Minute)
	case w.chance(3):
		old.stop()
		p.owners[i] = p.newMember(i)
	default:
		if w.chance(2) {
			old.frozenUntil = w.now + w.between(0, 2*time.Second)
		}
		w.after(max(old.frozenUntil-w.now, 0)+w.between(0, 500*time.Millisecond), "close", old.close)
		p.owners[i] = p.newMember(i)
	}
}

func (p *processing) drawKey() string { return fmt.Sprint("key", p.w.rng.IntN(12)) }

func (p *processing) shardOf(key []byte) uint32 {
	return crc32.ChecksumIEEE(key) % uint32(len(p.states))
}

// feed publishes to any input shard, so that a key has records in several, as it has after growth.
func (p *processing) feed() {
	records := make([]batch.Record, oneOf(p.w.rng, 1, 1, 2, 3, 12))
	for i := range records {
		if !p.w.chance(8) {
			records[i].Key = []byte(p.drawKey())
		}
		records[i].Value = []byte("trip")
	}
	p.writing++
	p.w.exchange(p.inputs[p.w.rng.IntN(len(p.owners))], p.w.publishing(wire.Publish{}, 0, 0, records), func(reply) { p.writing-- })
}

// publishAsBystander publishes once with a new producer. A shard has room for two, so it must evict for a third.
func (p *processing) publishAsBystander() {
	l := oneOf(p.w.rng, p.counters, p.outputs[p.w.rng.IntN(p.outputShards)])
	records := []batch.Record{{Key: []byte(bystanderKey), Value: []byte("0")}}
	p.w.exchange(l, p.w.publishing(wire.Publish{}, p.w.unique(), 1, records), func(r reply) {
		if r.err != nil {
			return
		}
		p.bystanders[l]++
		if p.bystanders[l] > p.w.plan.limits.Producers {
			p.w.replication["evicted producers"]++
		}
	})
}

// writeOutside changes a state without the processor.
func (p *processing) writeOutside() {
	run := &handlerRun{record: inputRecord{key: p.drawKey()}, outside: true}
	p.update(run.record.key, func(old []byte) []byte {
		run.given = p.decodeState(old)
		return encodeState(p.model.add(run).number)
	}, func() {
		run.acked = true
		p.w.replication["outside writes"]++
	})
}

// resume accepts a shard's block, as an operator does after a restore.
func (p *processing) resume(shard int) {
	p.update(processorKeys.Blocked(uint32(shard)), func(old []byte) []byte {
		b := simulate.DecodeBlock(old)
		if b.Cause != simulate.CauseDiverged || b.Accepted {
			return nil
		}
		p.model.accepted[shard] = true
		value, _ := b.Accept() // this cause can be accepted
		return value
	}, func() { p.w.replication["accepted losses"]++ })
}

// update makes one attempt to replace a key of the state conditionally. If change returns nil, it writes nothing.
func (p *processing) update(key string, change func(old []byte) []byte, acked func()) {
	l := p.states[p.shardOf([]byte(key))]
	p.writing++
	p.w.exchange(l, getting([]string{key}), func(r reply) {
		var value []byte
		if r.err == nil {
			value = change(r.Entries[0].Value)
		}
		if value == nil {
			p.writing--
			return
		}
		write := simulate.Write{Key: key, Value: value, Conditional: true, Version: r.Entries[0].Version}
		p.w.exchange(l, p.w.committing([]simulate.Write{write}), func(r reply) {
			p.writing--
			if r.err == nil {
				acked()
			}
		})
	})
}

// encodeState pads a run's number, so that segments fill.
func encodeState(run int) []byte { return fmt.Appendf(nil, "%0100d", run) }

func (p *processing) decodeState(value []byte) int {
	if value == nil {
		return 0
	}
	run, err := strconv.Atoi(string(value))
	if err != nil {
		p.w.violate("a state is damaged: %v", err)
	}
	return run
}

// logCopy holds the committed records of a log.
type logCopy struct {
	ledger   *ledger
	records  map[uint64]simulate.InputRecord // by offset, because compaction relocates them
	sequence uint64                          // the next batch to read
}

// catchUp reads what the leader has committed. It returns false if there is none, or if its disk fails.
func (c *logCopy) catchUp() (ok bool) {
	p, s := c.ledger.w.leading(c.ledger.plan)
	if s == nil {
		return false
	}
	v := s.View()
	p.atomically(func() {
		for c.sequence = max(c.sequence, v.Start.Sequence); c.sequence < v.Mark; c.sequence++ {
			chunk, err := s.Read(nil, c.sequence, 1)
			if err != nil || len(chunk) == 0 {
				return
			}
			if b := batch.Batch(chunk); !b.IsControl() {
				c.add(b[:b.Size()])
			}
		}
		ok = true
	})
	return ok
}

func (c *logCopy) add(b batch.Batch) {
	var r batch.Record
	for records := b.Records(); ; {
		if more, _ := records.Next(&r); !more { // the log has verified the batch
			return
		}
		c.records[records.Offset()] = simulate.InputRecord{
			Offset: records.Offset(), Generation: b.Generation(), Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value),
		}
	}
}

// readLog returns a log's records by offset, without the bystanders'.
func (p *processing) readLog(l *ledger) (records []simulate.InputRecord) {
	c := logCopy{ledger: l}
	p.w.await("the audit of "+l.plan.Name, func() bool {
		c.records, c.sequence = map[uint64]simulate.InputRecord{}, 0
		return c.catchUp()
	})
	for _, offset := range slices.Sorted(maps.Keys(c.records)) {
		if r := c.records[offset]; string(r.Key) != bystanderKey {
			records = append(records, r)
		}
	}
	return records
}

// readCaches returns the present values of caches.
func (p *processing) readCaches(caches ...*ledger) map[string][]byte {
	values := map[string][]byte{}
	for _, l := range caches {
		if l.start > 0 {
			p.w.replication["compacted "+strings.TrimRight(l.plan.Name, "0123")]++
		}
		for _, r := range p.readLog(l) {
			values[string(r.Key)] = r.Value
		}
	}
	maps.DeleteFunc(values, func(_ string, value []byte) bool { return value == nil })
	return values
}

func (p *processing) readEffects(l *ledger) (effects []effectID) {
	for _, r := range p.readLog(l) {
		var e effectID
		if _, err := fmt.Sscanf(string(r.Value), effectFormat, &e.index, &e.run); err != nil {
			p.w.violate("%s has the record %q: %v", l.plan.Name, r.Value, err)
		}
		effects = append(effects, e)
	}
	return effects
}

// audit compares the logs with the model.
func (p *processing) audit() bool {
	o := processorOutcome{states: map[string]int{}, counters: map[string]int64{}}
	for shard, l := range p.inputs {
		for _, r := range p.readLog(l) {
			o.input = append(o.input, inputRecord{series{shard, string(r.Key)}, r.Offset})
		}
	}
	for _, l := range p.outputs {
		o.output = append(o.output, p.readEffects(l))
	}
	if p.replaced != nil {
		o.lost = p.readEffects(p.replaced)
	}
	for key, value := range p.readCaches(p.counters) {
		o.counters[key], _ = strconv.ParseInt(string(value), 10, 64) // the model reports a zero
	}
	values := p.readCaches(p.states...)
	for _, key := range slices.Sorted(maps.Keys(values)) {
		switch value := values[key]; {
		case !strings.HasPrefix(key, wire.ProcessorPrefix):
			o.states[key] = p.decodeState(value)
		case strings.Contains(key, "/blocked/"):
			p.w.violate("the processor has finished, but %s is still %s", key, value)
		case bytes.Contains(value, []byte("effect ")):
			p.w.violate("the processor is idle, but %s still holds effects, which no compaction can erase", key)
		}
	}
	if len(p.w.found) > 0 {
		return false
	}
	if err := p.model.check(&o); err != nil {
		p.w.violate("%v", err)
		return false
	}
	p.w.acked = len(o.input)
	return true
}
