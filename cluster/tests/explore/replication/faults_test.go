// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"testing"

	"margay.dev/cluster/tests/explore"
)

// search explores three brokers breadth first.
func search(t *testing.T, a allowance, states int) {
	t.Helper()
	start := func() *electorate { return newElectorate(3, a) }
	reportSteps(t, explore.Run(start, explore.Options{States: states, Finish: 16}))
}

// TestElectionsAfterPairsOfFaults searches through a write and two elections, with every pair of
// disturbances.
func TestElectionsAfterPairsOfFaults(t *testing.T) {
	faults := []stepKind{trimLog, dropSession, failDisk, crash, wipeDisk}
	for i, f := range faults {
		for _, g := range faults[i+1:] {
			a := allow(allowance{publish: 1, electOn: 2}, deliverAll)
			a[f], a[g] = 1, 1
			t.Run(stepNames[f]+"+"+stepNames[g], func(t *testing.T) { search(t, a, max(bound()/10, 1000)) })
		}
	}
}

// TestCampaignRacesWithWrite interleaves the messages of one election with the steps of one write.
func TestCampaignRacesWithWrite(t *testing.T) {
	search(t, allow(allowance{publishUnflushed: 1, campaignOn: 1, reconnect: 1, passTime: 1}, flushLog, deliverOne), 3*bound())
}

// TestLeaseEndsAfterFault starts with a leader that holds a lease, which a fault must not let it keep
// or commit with after an election.
func TestLeaseEndsAfterFault(t *testing.T) {
	for _, f := range []stepKind{dropSession, failDisk, crash} {
		t.Run(stepNames[f], func(t *testing.T) {
			a := allow(allowance{publish: 1, electOn: 1, passTime: 1, pingOnly: 1, deliverOne: 1}, deliverAll)
			a[f] = 1
			search(t, a, bound())
		})
	}
}

// TestWalksThroughFaults separates writes from flushes, and a request's arrival from its confirmation.
func TestWalksThroughFaults(t *testing.T) {
	steps := allow(allowance{
		publishUnflushed: 6, publishCheckpoint: 2, trimLog: 3, campaignOn: 4, electOn: 1, dropSession: 2, failDisk: 1, killProcess: 2, crash: 2,
	}, flushLog, receiveOnly, advanceOnly, pingOnly, deliverOne, deliverAll, passTime, reconnect)
	wiped := allow(steps, inquire)
	wiped[wipeDisk] = 1
	for name, a := range map[string]allowance{
		"single steps":   steps,
		"wiped disk":     wiped,
		"many elections": allow(allowance{publish: 6, publishCheckpoint: 1, trimLog: 2, electOn: 12, crash: 3}, deliverOne),
	} {
		t.Run(name, func(t *testing.T) { walk(t, 3, a) })
	}
}
