// SPDX-License-Identifier: Apache-2.0

package main

func switchRules() []mutation {
	return []mutation{
		{
			name: "hand-over-twice",
			why:  "D2: two sites would accept writes.",
			file: "controlplane/internal/store/read_only.go",
			old:  "held.ID != r.ID && held.ID != r.Replaces",
			new:  "false",

			caught: by("controlplane/internal/coordinator", "TestSiteIsHandedOverOnceUntilTheModeIsLifted"),
		},
		{
			name: "forget-the-handover-at-read-only-on",
			why:  "D2: a repeated `read-only on` would permit a second switch.",
			file: "controlplane/internal/store/read_only.go",
			old:  "tx.putReadOnly(newSite, tx.ReadOnly().Handover)",
			new:  "tx.putReadOnly(newSite, control.Handover{})",

			caught: by("controlplane/internal/coordinator", "TestSiteIsHandedOverOnceUntilTheModeIsLifted"),
		},
		{
			name: "resume-a-switch-after-a-lift",
			why:  "D2: the standby lacks the writes since the lift.",
			file: "controlplane/internal/store/read_only.go",
			old:  "r.Version != 0 && r.Version != order.Version",
			new:  "false",

			caught: by("controlplane/internal/coordinator", "TestSiteIsHandedOverOnceUntilTheModeIsLifted"),
		},
		{
			name: "lose-the-handover-with-the-catalog",
			why:  "D2: a rollback of the catalog would permit a second switch.",
			file: "controlplane/internal/store/read_only.go",
			old:  "cmp.Or(tx.ReadOnly().Handover, saved.Handover)",
			new:  "tx.ReadOnly().Handover",

			caught: by("controlplane/internal/coordinator", "TestRolledBackCatalogLearnsTheReadOnlyModeFromABroker"),
		},
		{
			name: "keep-the-handover-id",
			why:  "D2: two copies of an interrupted switch would both finish.",
			file: "transfer/promote/handover.go",
			old:  "id := rand.Text()\n",
			new:  "id := rand.Text()\nif h.held != \"\" {\nid = h.held\n}\n",

			caught: by("transfer/promote", "TestInterruptedSwitchIsRepeatedByOneDirectoryOnly"),
		},
		{
			name: "switch-while-a-broker-is-down",
			why:  "The primary would refuse writes, and the switch could not finish.",
			file: "transfer/promote/switch.go",
			old:  "\treturn s.awaitBrokers(ctx)\n",
			new:  "\treturn nil\n",

			caught: by("transfer/promote", "TestRefusedSwitchLeavesThePrimaryWritable"),
		},
		{
			name: "switch-with-a-shard-that-lost-its-leader",
			why:  "The primary would refuse writes, and the switch could not finish.",
			file: "transfer/promote/switch.go",
			old:  "at its start.\n\tif err := d.CatchUp(ctx, s.Follow); err != nil {",
			new:  "at its start.\n\tif err := ctx.Err(); err != nil {",

			caught: by("transfer/promote", "TestRefusedSwitchLeavesThePrimaryWritable"),
		},
		{
			name: "switch-with-another-ca",
			why:  "No client would trust the new site.",
			file: "transfer/promote/switch_checks.go",
			old:  "if roots == nil {",
			new:  "if true {",

			caught: by("transfer/promote", "TestRefusedSwitchLeavesThePrimaryWritable"),
		},
		{
			name: "switch-from-another-history",
			why:  "A wrong context would mark the standby as diverged.",
			file: "transfer/standby/primary.go",
			old:  "head.RestoredVersion != held.RestoredVersion",
			new:  "false",

			caught: by("transfer/promote", "TestRefusedSwitchLeavesThePrimaryWritable"),
		},
		{
			name: "promote-without-a-rehearsal",
			why:  "The directory would be neither a standby nor a node.",
			file: "transfer/promote/promote.go",
			old:  "\treturn backup.RehearseInPlace(ctx, ",
			new:  "\treturn func(...any) error { return nil }(ctx, ",

			caught: by("transfer/promote", "TestPromotionThatCannotFinishLeavesAStandby"),
		},
		{
			name: "show-an-old-report-as-current",
			why:  "An operator would take a stopped standby for a current one.",
			file: "controlplane/internal/coordinator/standbys.go",
			old:  "age > overdue",
			new:  "age > max(overdue, control.StandbySilence)",

			caught: by("controlplane/internal/coordinator", "TestLagIncludesTheAgeOfAnOverdueReport"),
		},
		{
			name: "age-a-report-that-others-refresh",
			why:  "A healthy standby would seem far behind on other instances.",
			file: "controlplane/internal/coordinator/standbys.go",
			old:  "return row.Spec, storedOverdue",
			new:  "return row.Spec, heardOverdue",

			caught: by("controlplane/internal/coordinator", "TestLagIncludesTheAgeOfAnOverdueReport"),
		},
	}
}
