// SPDX-License-Identifier: Apache-2.0

package standby_test

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"margay.dev/cluster/tests/bubble"
	"margay.dev/wire/control"
)

var seeds = flag.Uint64("seeds", 0, "how many seeds of the accidents to run; 0: 2 with -short, and 100 without")

// TestAccidents mixes a primary's accidents with writes, trims and deletions. The standby must keep every
// record that no user has deleted, and no dedup id may name two messages.
func TestAccidents(t *testing.T) {
	count := uint64(100)
	if testing.Short() {
		count = 2
	}
	for seed := range cmp.Or(*seeds, count) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble.Run(t, seed, func(t *testing.T, b *bubble.Bubble) {
				w := &walk{rng: b.Rand("walk"), kinds: []string{control.PresetStream, control.PresetCache, control.PresetQueue}}
				if seed%3 == 1 {
					c := startThreeBrokers(t, b)
					w.pair = newPair(t, c.site)
					w.run(w.clusterAccidents(c))
					return
				}
				n := startSingleNode(t)
				w.pair, w.kinds = newPair(t, n.site), append(w.kinds, "tiered")
				w.run(w.nodeAccidents(n))
			})
		})
	}
}

// walk is one seed of [TestAccidents].
type walk struct {
	*pair
	rng   *rand.Rand
	kinds []string // kinds of the logs
}

type accident struct {
	name   string
	happen func()
}

func oneOf[T any](rng *rand.Rand, all []T) T { return all[rng.IntN(len(all))] }

func (w *walk) harm() harm {
	if w.rng.IntN(3) == 0 {
		return removeOldestSegment
	}
	return flipBitIn(w.rng.IntN)
}

func (w *walk) nodeAccidents(n singleNode) []accident {
	return []accident{
		{"repair", func() { n.repair(oneOf(w.rng, n.logs()), w.harm()) }},
		{"return from a snapshot", func() {
			rollBack := n.snapshot()
			w.use()
			w.maybeStop()
			rollBack()
		}},
		{"restore", func() {
			restore := n.backUp()
			w.use()
			w.maybeStop()
			restore()
		}},
	}
}

func (w *walk) clusterAccidents(c threeBrokers) []accident {
	names := []string{"b1", "b2", "b3"}
	return []accident{
		{"forced promotion of a stale copy", func() {
			c.force(oneOf(w.rng, names), func(*bubble.Node) {
				for _, log := range c.logs() {
					w.useLog(log)
				}
				w.maybeStop()
			})
		}},
		{"forced promotion of a repaired copy", func() {
			c.force(oneOf(w.rng, names), func(n *bubble.Node) { harmAndRepair(w.t, n.Disk(), n.Dir(), oneOf(w.rng, c.logs()), w.harm()) })
		}},
	}
}

func (w *walk) run(accidents []accident) {
	for _, kind := range w.kinds {
		w.write(w.primary, w.create(kind), 20, 15)
	}
	w.start()
	w.noteCurrent()
	w.rng.Shuffle(len(accidents), func(i, j int) { accidents[i], accidents[j] = accidents[j], accidents[i] })
	for _, a := range append(accidents, oneOf(w.rng, accidents)) {
		w.use()
		w.t.Log(a.name)
		w.maybeStop()
		a.happen()
		w.use()
		w.start()
		time.Sleep(2 * keepDeleted)
		w.checkFiles()
		w.drill()
		if w.rng.IntN(3) > 0 {
			w.t.Log("resync")
			w.resync()
			w.noteCurrent()
		}
	}
	w.resync()
	w.noteCurrent()
	w.drill()
}

// maybeStop stops the standby in one of two cases, so that it sees only the outcome of what follows.
func (w *walk) maybeStop() {
	time.Sleep(time.Second)
	if w.rng.IntN(2) == 0 {
		w.t.Log("the standby stops")
		w.stop()
	}
	w.checkFiles()
}

// use uses each log, and may create or delete one.
func (w *walk) use() {
	if w.rng.IntN(2) == 0 {
		w.create(oneOf(w.rng, w.kinds))
	}
	logs := w.primary.logs()
	if i := w.rng.IntN(2 * len(logs)); i < len(logs) && len(logs) > len(w.kinds) {
		w.t.Log("delete", logs[i].Name)
		w.delete(logs[i])
		logs = slices.Delete(logs, i, i+1)
	}
	for _, log := range logs {
		w.useLog(log)
	}
	time.Sleep(time.Second)
	w.checkFiles()
}

func (w *walk) useLog(log logInfo) {
	w.write(w.primary, log, 1+w.rng.IntN(25), 1+w.rng.IntN(15))
	switch {
	case log.Preset == control.PresetQueue:
		for _, token := range w.work(w.primary, log, 1+w.rng.IntN(40)) {
			w.decided[token] = true
		}
	case log.Preset == control.PresetStream && w.rng.IntN(3) == 0:
		w.trim(log, w.rng.IntN(30))
	}
}
