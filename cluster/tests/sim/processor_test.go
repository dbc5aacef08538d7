// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"slices"
	"testing"
)

func restoresOutput(p *plan) bool {
	return slices.ContainsFunc(p.logs, func(l logPlan) bool { return l.Name == "restored0" })
}

func losesNothing(p *plan) bool { return !restoresOutput(p) }

func TestProcessorAppliesEachEffectOnce(t *testing.T) {
	runSeedsOf(t, Options{Processor: true}, queueSeeds(12, 500), losesNothing,
		"conflicts", "conflicts of zombies", "lost responses", "repeated batches", "repeated batches of zombies", "overtaken batches",
		"evicted producers", "compacted state", "compacted counters", "requested compactions", "grown inputs", "grown outputs",
		"full disks", "lagging readers", "outside writes", "rejected records",
		"blocks by handler_failed", "blocks by state_refused", "blocks by output_refused")
}

func TestProcessorSurvivesItsLeaders(t *testing.T) {
	runSeedsOf(t, Options{Processor: true, Cluster: true}, queueSeeds(3, 200), losesNothing,
		"elections by replicas", "conflicts", "repeated batches", "evicted producers", "compacted state")
}

func TestProcessorBlocksOnARestoredOutput(t *testing.T) {
	runSeedsOf(t, Options{Processor: true}, queueSeeds(4, 150), restoresOutput, "accepted losses")
}
