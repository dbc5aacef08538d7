// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"slices"
)

// mutation is a change to the source that breaks one rule.
type mutation struct {
	name string
	why  string // why the rule matters, with the guarantee's id
	file string // relative to the repository's root
	// old must occur exactly once in the file, and is replaced by new.
	old, new string
	also     []edit // further edits that the mutation needs
	caught   catcher
	// hangs is the reason why the catcher can only hang, and cannot fail by itself. If it is empty, a
	// timeout fails the run. Prefer a deadline or a bound in the test.
	hangs string
}

// edit is one replacement in a file.
type edit struct{ file, old, new string }

func (m *mutation) edits() []edit { return append([]edit{{m.file, m.old, m.new}}, m.also...) }

// catcher is the check that must fail: a named test, or the simulator within a number of seeds.
type catcher struct {
	folder, test string
	seeds        int
	long         bool // the test runs without -short
}

// by names a test.
func by(folder, test string) catcher { return catcher{folder: folder, test: test} }

// byLong names a test that -short would skip or shorten.
func byLong(folder, test string) catcher { return catcher{folder: folder, test: test, long: true} }

// bySimulation expects a violation within the given number of seeds.
func bySimulation(seeds int) catcher { return catcher{seeds: seeds} }

func (c catcher) String() string {
	if c.seeds > 0 {
		return fmt.Sprintf("./task sim -- --seeds %d", c.seeds)
	}
	return c.folder + ": " + c.test
}

// mutations returns all mutations, from storage upwards.
func mutations() []mutation {
	var all []mutation
	for _, part := range [][]mutation{storageRules(), journalRules(), damageRules(), backupRules(), tierRules(), tierStoreRules(), storeRecoveryRules(), forkRules(), skipRules(), tierCheckRules(), secondCopyRules(), lifecycleRules(), identityRules(), manifestRules(), keyIndexRules(), cacheRules(), replayRules(), logReplayRules(), moreShardsRules(), historyRules(), cleanupRules(), erasureRules(), logRules(), lateRequestRules(), memoryRules(), deliveryRules(), leaderRules(), groupRules(), filterRules(), queueRules(), callRules(), scheduleRules(), limitRules(), consumeRules(), clientRules(), replicationRules(), hostElectionRules(), controlPlaneRules(), providerRules(), clockRules(), catalogRules(), joinRules(), kafkaRules(), simulatorRules()} {
		all = append(all, part...)
	}
	all = append(all, fileReplacementRules()...)
	all = append(all, keptProducerRules()...)
	all = append(all, adoptionRules()...)
	all = append(all, postgresOutboxRules()...)
	all = append(all, processorLossRules()...)
	all = append(all, sharedBatchClientRules()...)
	all = append(all, idleRules()...)
	all = append(all, reservedKeyRules()...)
	all = append(all, independentBatchRules()...)
	all = append(all, selectionRules()...)
	all = append(all, growingClientRules()...)
	all = append(all, storedCatalogRules()...)
	all = append(all, migrationRules()...)
	all = append(all, formatRules()...)
	all = append(all, storedContextRules()...)
	all = append(all, storedIngressRules()...)
	all = append(all, lockRules()...)
	all = append(all, typedHandleRules()...)
	all = append(all, storedElectionRules()...)
	all = append(all, stuckRules()...)
	all = append(all, peerStallRules()...)
	all = append(all, auditRules()...)
	all = append(all, importerRules()...)
	all = append(all, storedKafkaRules()...)
	all = append(all, kafkaSkipRules()...)
	all = append(all, laneMoveRules()...)
	all = append(all, stateNoteRules()...)
	all = append(all, dedupIDRules()...)
	all = append(all, schemaToolRules()...)
	all = append(all, shareSessionRules()...)
	all = append(all, startRules()...)
	all = append(all, throttleRules()...)
	all = append(all, storedShardRules()...)
	all = append(all, simulatedProcessorRules()...)
	return slices.Concat(all, sharingRules(), waveRules(), readOnlyRules(), spaceRules(), switchRules(), standbyDeletionRules(), copyFlushRules(), copyDeletionRules(), schemaRegistryRules(), kafkaLoginRules(), claimRules(), queueModelRules())
}
