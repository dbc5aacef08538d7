// SPDX-License-Identifier: Apache-2.0

package main

// selectionRules are the rules by which a request deletes or skips only what its caller has named.
func selectionRules() []mutation {
	const commands = "cmd/margay"
	return []mutation{
		{
			name: "selection-empty-redrive-means-all", why: "A search without matches would redrive every dead letter.",
			file: "client/group_messages.go", old: "if o.All == (len(o.Messages) > 0) {", new: "if o.All = len(o.Messages) == 0; false {",
			caught: by(commands, "TestEmptyArgumentOfAGoMethodSelectsNothing"),
		},
		{
			name: "selection-empty-name-means-all-groups", why: "An unset variable would cancel a job for every group.",
			file: "client/group_messages.go", old: "checkGroup(g.q.name, g.name); err != nil {", new: "checkGroup(g.q.name, g.name); false {",
			caught: by(commands, "TestEmptyArgumentOfAGoMethodSelectsNothing"),
		},
		{
			name: "selection-time-may-be-in-the-future", why: "A time in the wrong zone would delete every record.",
			file: "wire/control/start.go", old: "ahead > maxClockSkew {", new: "ahead > 24*time.Hour {",
			caught: by("cluster/tests/streams", "TestTrim"),
		},
		{
			name: "selection-seek-passes-the-counted-ends", why: "A job that is pushed during the question would be skipped.",
			file: "client/group.go", old: "to.in(to.shards[i])", new: "PlaceLatest().at",
			caught: by(commands, "TestSeekSkipsOnlyTheMessagesThatItsQuestionCounted"),
		},
		{
			name: "selection-manifest-removes-omitted-settings", why: "A manifest with one setting would unblock a provider's users.",
			file: "controlplane/manifest/diff.go", old: "if len(faults) == 0 {", new: "if true {",
			caught: by("controlplane", "TestManifestRemovesOnlyTheSettingsThatItStates"),
		},
		{
			name: "selection-manifest-makes-unplanned-changes", why: "It would remove a setting that was set after its omissions were checked.",
			file: "controlplane/internal/tenancy/apply.go", old: "!p.isWithin(o.Planned)", new: "false",
			caught: by("controlplane", "TestManifestMakesNoChangeThatWasNotPlanned"),
		},
	}
}
