// SPDX-License-Identifier: Apache-2.0

package main

// storedContextRules break the reader of what a command has stored for its contexts.
func storedContextRules() []mutation {
	const file, tests = "cmd/internal/contexts/stored_members.go", "cmd/internal/cli/connect"
	return []mutation{
		{
			name:   "stored-members-by-ca-ignored",
			why:    "A context file that names one node must still reach its cluster while that node is down.",
			file:   file,
			old:    "slices.ContainsFunc(brokers, lists) ||",
			new:    "false && slices.ContainsFunc(brokers, lists) ||",
			caught: by(tests, "TestContextOfACopyGetsNoMembersOfTheOriginal"),
		},
		{
			name:   "stored-members-of-a-removed-node-ignored",
			why:    "A context file that names only removed nodes must still reach its cluster.",
			file:   file,
			old:    "return errA == nil && errB == nil &&",
			new:    "return false && errA == nil && errB == nil &&",
			caught: by(tests, "TestOldContextOfARemovedNodeKeepsItsMembers"),
		},
	}
}
