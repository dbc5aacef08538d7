// SPDX-License-Identifier: Apache-2.0

package main

// simulatedProcessorRules are the rules that make a processor exact. These entries show that the simulator's
// processor workload reaches each of them.
func simulatedProcessorRules() []mutation {
	const (
		sim      = "cluster/tests/sim"
		owner    = "client/internal/process/owner.go"
		round    = "client/internal/process/round.go"
		send     = "o.await(&Send{Producer: o.cfg.Definition.producer(l.key), Output: out, ref: outputRef{l, i}})"
		eviction = "\t\t\tc.producers.forgetClosed(now, len(c.producers.closed), eff)\n"
	)
	once := by(sim, "TestProcessorAppliesEachEffectOnce")
	return []mutation{
		{
			name: "simulated-processor-checkpoint-has-no-condition", why: "A zombie would commit records that its successor has processed.",
			file: owner, old: "Value: value, Conditional: true,", new: "Value: value,",
			caught: once,
		},
		{
			name: "simulated-processor-state-has-no-condition", why: "A commit would overwrite an outside write, or that of another input shard.",
			file: round, old: "Value: s.Value, Conditional: true,", new: "Value: s.Value,",
			caught: once,
		},
		{
			name: "simulated-processor-replays-no-effects", why: "A crash after a commit would lose its effects.",
			file: owner, old: "\t\to.sendEffects(l)\n\t\tfor i, out", new: "\t\tfor i, out",
			caught: once,
		},
		{
			name: "simulated-processor-has-random-producers", why: "A destination would not recognize the batch that a new owner repeats.",
			file: owner, old: send,
			// Without a predecessor, the broker accepts the new producer, and only the repeated effects show the fault.
			new:    "out.Previous = 0\no.await(&Send{Producer: fmt.Sprint(l.key, o.cfg.Rand()), Output: out, ref: outputRef{l, i}})",
			also:   []edit{{owner, "if r.Last != a.ref.output().Sequence {", "if false {"}},
			caught: once,
		},
		{
			name: "simulated-processor-skips-no-records", why: "A new owner would repeat the records that only some checkpoints cover.",
			file: "client/internal/process/input.go", old: "if r.Offset >= l.stored.Position.Offset {", new: "if true {",
			caught: once,
		},
		{
			name: "simulated-processor-commits-before-its-effects", why: "The next checkpoint would replace effects that are not stored yet.",
			file: owner, old: send, new: "l.stored.Outputs[i].Effects = nil\n" + send + "\no.waiting--",
			also:   []edit{{owner, "\t\to.waiting--\n\t\to.sent(a, r)", "\t\to.sent(a, r)"}},
			caught: once,
		},
		{
			name: "simulated-processor-producer-is-evicted", why: "After an outage, a processor would repeat its first batch, or block.",
			file: "broker/shard/publish.go", old: eviction,
			new: eviction + `for id, row := range c.kept.versions() {
				if v := row[len(row)-1]; v.sequence < c.log.mark && c.log.at(now)-v.value.Last.AppendTime > ProducerIdle.Microseconds() {
					delete(c.kept.versions(), id)
				}
			}
			`,
			caught: once,
		},
		{
			name: "simulated-processor-predecessor-is-unchecked", why: "A restored destination would lack effects without any block.",
			file: "broker/shard/kept.go", old: "case p.Previous != last, known &&", new: "case known &&",
			caught: by(sim, "TestProcessorBlocksOnARestoredOutput"),
		},
	}
}
